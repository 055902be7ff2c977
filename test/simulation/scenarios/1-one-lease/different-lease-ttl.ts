/**
 * Sync off: the master's lease_ttl is longer than the candidate's, as happens while an operator changes it
 * (I21).
 */
import type { Scenario } from '../scenario.js';
import { noticeUnheeded, silenceProves } from '../steps/removed-lease-waits.js';
import { isResetOnWitness, renewsAndIsReset, setLeaseTtl, untilContact } from '../steps/sessions.js';

export const differentLeaseTtl: readonly Scenario[] = [
  {
    name: 'I21 lease_ttl is lowered on the standby only, the master renews at its own pace, and its session is reset',
    why: 'by the shorter lease_ttl, no renewal could arrive in that session any more',
    setting: { nodes: 2, witnesses: 1, names: '', settings: { leaseTtlMs: 14_000 } },
    script(stage) {
      setLeaseTtl(stage, 'n2', 2000);
      stage.run(20_000);
      untilContact(stage, 'n1', 'w1');
      stage.run(5);
      stage.cut('n1', 'n2');
      untilContact(stage, 'n1', 'w1');
      stage.run(5);
      untilContact(stage, 'n1', 'w1');
      stage.run(5);
      isResetOnWitness(stage);
    },
    without: silenceProves,
  },
  {
    name: "I21 lease_ttl is lowered on the standby only, the master's worker hangs and then renews, and its session is reset",
    why: 'by the shorter lease_ttl, no renewal could arrive in that session any more',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      setLeaseTtl(stage, 'n2', 5000);
      stage.run(20_000);
      untilContact(stage, 'n1', 'w1');
      stage.run(5);
      stage.cut('n1', 'n2');
      stage.host('n1').stallWorker();
      stage.run(7000);
      renewsAndIsReset(stage);
    },
    without: silenceProves,
  },
  {
    name: "I21 lease_ttl is lowered everywhere, the master's worker hangs before its next renewal, renews, and is reset",
    why: 'its server shows the shorter lease_ttl, but its vote still has the longer one',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      untilContact(stage, 'n1', 'w1');
      stage.run(5);
      for (const name of ['n1', 'n2']) setLeaseTtl(stage, name, 8000);
      stage.host('n2').hint();
      stage.run(20);
      stage.cut('n1', 'n2');
      stage.host('n1').stallWorker();
      stage.run(8400);
      renewsAndIsReset(stage);
    },
    without: noticeUnheeded,
  },
];
