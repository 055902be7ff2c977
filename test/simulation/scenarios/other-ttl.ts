/** Sync off: the master's lease_ttl is longer than the candidate's, as while people change it (I21). */
import { isResetOnWitness, renewsAndIsReset, untilWord } from './last-looks.js';
import { one, type Scenario, type Without } from './scenario.js';
import type { Stage } from './stage.js';

function setTtl(stage: Stage, name: string, leaseTtlMs: number, thenMs = 20_000): void {
  const host = stage.host(name);
  host.settings = { ...host.settings, leaseTtlMs };
  host.worker?.changeSettings({ ...host.settings, name });
  stage.run(thenMs);
}

const byOwnTtl: Without = {
  rule: 'a session has ended by its silence only after the lease_ttl of the master',
  replacements: one('core/lease-trace.js', 'Math.max(settings.leaseTtlMs, shownMs)', 'settings.leaseTtlMs'),
  shows: /^S1: /,
};

export const otherTtl: readonly Scenario[] = [
  {
    name: 'I21 lease_ttl is lowered on the standby so far; the master renews in its own rhythm, and that session is reset',
    why: 'by the shorter lease_ttl nothing could be said in it any more',
    setting: { nodes: 2, witnesses: 1, names: '', settings: { leaseTtlMs: 14_000 } },
    play(stage) {
      setTtl(stage, 'n2', 2000);
      untilWord(stage);
      stage.run(5);
      stage.cut('n1', 'n2');
      untilWord(stage);
      stage.run(5);
      untilWord(stage);
      stage.run(5);
      isResetOnWitness(stage);
    },
    without: byOwnTtl,
  },
  {
    name: 'I21 lease_ttl is lowered on the standby so far; the worker of the master stands still, renews, and that session is reset',
    why: 'by the shorter lease_ttl nothing could be said in it any more',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      setTtl(stage, 'n2', 5000);
      untilWord(stage);
      stage.run(5);
      stage.cut('n1', 'n2');
      stage.host('n1').stallWorker();
      stage.run(7000);
      renewsAndIsReset(stage);
    },
    without: byOwnTtl,
  },
  {
    name: 'I21 lease_ttl is lowered everywhere; the worker of the master stands still before its next renewal, renews, and is reset',
    why: 'its server shows the shorter lease_ttl, and its vote has the longer one still',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      untilWord(stage);
      stage.run(5);
      for (const name of ['n1', 'n2']) setTtl(stage, name, 8000, 0);
      stage.host('n2').hint();
      stage.run(20);
      stage.cut('n1', 'n2');
      stage.host('n1').stallWorker();
      stage.run(8400);
      renewsAndIsReset(stage);
    },
    without: {
      rule: 'the lease_ttl that the master shows holds only for words since it shows',
      replacements: one('core/lease-trace.js', ' && saidAt > master.leaseTtlAt', ''),
      shows: /^S1: /,
    },
  },
];
