/** The worker's own synchronous_standby_names disappears, as by ALTER SYSTEM RESET ALL. That is no decision (I38). */
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { alterStandbyNames, restartWorker } from '../steps/cluster.js';

const installed = { nodes: 3, names: '', gate: true, settings: { autoSync: true } } as const;

function expectSync(stage: Stage, wished: number, master = 'n1'): void {
  stage.run(20_000);
  stage.expect(`commits wait for ${wished} standbys`, stage.row(master).syncNeeded === wished);
  stage.writeThrough(master);
}

function setAutoSync(stage: Stage, autoSync: boolean | undefined): void {
  for (const host of stage.cluster.hosts) host.changeSettings({ autoSync });
}

export const lostSettings: readonly Scenario[] = [
  {
    name: "I38 the master's line disappears",
    why: 'the empty value would pass for the wish to turn sync off',
    setting: installed,
    script(stage) {
      expectSync(stage, 1);
      alterStandbyNames(stage, null);
      expectSync(stage, 1);
      stage.expectDecided('sync-setting-lost', 'n1');
    },
    without: {
      rule: 'a missing line is no empty list',
      replacements: one('core/replication/altered-names.js', 'areNamesUnset === true ||', ''),
      shows: /wait for 1 standbys/,
    },
  },
  {
    name: "I38 the master's line disappears while commits wait for stalled streams",
    why: 'PostgreSQL releases every waiting commit, long before the next poll',
    setting: installed,
    script(stage) {
      expectSync(stage, 1);
      for (const name of ['n2', 'n3']) stage.stallStream(name);
      const commit = stage.write('n1');
      alterStandbyNames(stage, null);
      stage.never('the commit is acknowledged', 3000, () => commit.acknowledged);
      for (const name of ['n2', 'n3']) stage.letStreamGo(name);
      stage.until('the commit is acknowledged', () => commit.acknowledged);
    },
    without: {
      rule: 'the gate makes commits wait while the line is missing',
      replacements: one('core/gate-time.js', 'keepsSync: keepsSync(k)', 'keepsSync: false'),
      shows: /^S4/,
    },
  },
  {
    name: "I38 a degraded master's line disappears",
    why: 'the gate must not stop a master that has established that it goes on alone',
    setting: { ...installed, nodes: 2, witnesses: 1 },
    script(stage) {
      expectSync(stage, 1);
      stage.powerOff('n2');
      stage.untilDecision('n1', 'went-async');
      stage.run(2000);
      alterStandbyNames(stage, null);
      expectSync(stage, 0);
      stage.boot('n2');
      stage.until('sync is back', () => stage.row('n1').syncNeeded === 1);
    },
  },
  {
    name: "I38 the master's line disappears after a failover, and the files list the new master",
    why: 'that name stands for the former master, and taking it literally would lower k',
    setting: { nodes: 3, names: 'ANY 2 (n2, n3)' },
    script(stage) {
      expectSync(stage, 2);
      stage.powerOff('n1');
      const master = stage.untilAnyMaster(['n2', 'n3']);
      stage.boot('n1');
      stage.until('n1 is a member', () => stage.row(master).syncNeeded === 2);
      stage.run(5000);
      alterStandbyNames(stage, null, master);
      expectSync(stage, 2, master);
    },
    without: {
      rule: 'a return to the list of the files changes nothing',
      replacements: one('core/replication/altered-names.js', 'names === m.desiredSyncInFile', 'false'),
      shows: /wait for 2 standbys/,
    },
  },
  {
    name: 'I38 an operator empties the list by ALTER SYSTEM, and resets it later',
    why: 'an explicit empty list turns sync off, and auto_sync applies again without it',
    setting: installed,
    script(stage) {
      expectSync(stage, 1);
      alterStandbyNames(stage, '');
      expectSync(stage, 0);
      alterStandbyNames(stage, null);
      expectSync(stage, 1);
    },
    without: {
      rule: 'the files apply again when an override is reset',
      replacements: one('core/replication/desired-sync.js', 'answer.isUnset === true', 'false'),
      shows: /wait for 1 standbys/,
    },
  },
  {
    name: 'I38 an operator sets a list by ALTER SYSTEM, and resets it later',
    why: "with auto_sync = off, removing the operator's own list turns sync off",
    setting: { nodes: 3, names: '', gate: true },
    script(stage) {
      stage.run(5000);
      alterStandbyNames(stage, 'ANY 1 (*)');
      expectSync(stage, 1);
      alterStandbyNames(stage, null);
      expectSync(stage, 0);
    },
  },
  {
    name: "I38 without a value of auto_sync, an operator's list outlasts a failover, and its removal leaves sync on",
    why: 'the default yields to every choice, and only a choice turns sync off',
    setting: { nodes: 3, names: '', gate: true, settings: { autoSync: undefined } },
    script(stage) {
      expectSync(stage, 0);
      alterStandbyNames(stage, 'ANY 2 (*)');
      expectSync(stage, 2);
      alterStandbyNames(stage, null);
      expectSync(stage, 1);
      alterStandbyNames(stage, 'ANY 2 (*)');
      expectSync(stage, 2);
      stage.powerOff('n1');
      const master = stage.untilAnyMaster(['n2', 'n3']);
      stage.boot('n1');
      stage.until('n1 is a member', () => stage.row(master).syncNeeded === 2);
      expectSync(stage, 2, master);
    },
  },
  {
    name: 'I38 a worker starts without the line of auto_sync, and an operator turns it off later',
    why: 'the cluster state keeps the list, and no file changes when auto_sync goes from unset to off',
    setting: installed,
    script(stage) {
      expectSync(stage, 1);
      stage.host('n1').killWorker();
      setAutoSync(stage, undefined);
      restartWorker(stage);
      expectSync(stage, 1);
      alterStandbyNames(stage, null);
      expectSync(stage, 1);
      setAutoSync(stage, false);
      expectSync(stage, 0);
    },
    without: {
      rule: 'an explicit off ends the list that auto_sync has left',
      replacements: one('core/replication/desired-sync.js', 'm.lackedAutoSync &&', 'false &&'),
      shows: /wait for 0 standbys/,
    },
  },
];
