/** What a worker learns while its server is being copied, which takes longer than T (I22, I25, I26). */
import { removeWal } from '../../faults/process-faults.js';
import { removedUnseen } from '../2-hold-or-fence/removal-during-promotion.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { changeNodes, mustServe, removeNode } from '../steps/cluster.js';

/** n2 stays away until the master has removed the WAL that it needs. */
function isCopiedFor(stage: Stage, copyMs: number): void {
  stage.host('n2').copyMs = copyMs;
  stage.powerOff('n2');
  stage.writeAll();
  stage.run(20_000);
  removeWal(stage.server('n1'));
  stage.boot('n2');
  stage.untilDecision('n2', 'rejoin-started');
}

export const longCopies: readonly Scenario[] = [
  {
    name: 'I26 a standby comes back from a long copy',
    why: 'it would report that the master was silent all that time',
    setting: { nodes: 3, names: '' },
    script(stage) {
      isCopiedFor(stage, 40_000);
      stage.forgetDecisions();
      stage.untilDecision('n2', 'rejoined');
      stage.run(5000);
      stage.expectNotDecided('master-suspected');
    },
    without: {
      rule: 'the others are polled during a rejoin',
      replacements: [
        ...one('core/own-server/rejoin.js', 'watchWithoutServer(k, turn);', ''),
        // The first poll after the copy would be awaited.
        ...one('core/detection/suspicion.js', ' || answersInTime(link)', ''),
      ],
      shows: /master-suspected/,
    },
  },
  {
    name: 'I25 one of three nodes reads of its removal during a copy, and the master is lost before any standby has that removal',
    why: 'the third node needs its vote',
    setting: { nodes: 3, names: '', settings: { quorum: 'strict' } },
    script(stage) {
      isCopiedFor(stage, 40_000);
      removedUnseen(stage);
      stage.heal('n1', 'n2');
      stage.run(5000);
      stage.powerOff('n1');
      stage.host('n2').copyMs = null;
      mustServe(stage, 180_000);
    },
    without: {
      rule: 'a server that is being copied is restarted until a majority shows its removal',
      replacements: one('core/roles/removal.js', " || k.role.kind === 'rejoining'", ''),
      shows: /^L1: /,
    },
  },
  {
    name: 'I22 a node is removed and added again while its server is being copied',
    why: 'its worker would start that server, and begin a second copy beside the first',
    setting: { nodes: 4, names: 'ANY 1 (*)' },
    script(stage) {
      const { nodes } = stage.row('n1');
      isCopiedFor(stage, 120_000);
      stage.until('n2 is stopped', () => stage.server('n2').life === 'down');
      // This is how the adapter finds a half-copied server.
      stage.server('n2').cleanShutdown = false;
      stage.forgetDecisions();
      removeNode(stage, 'n2');
      stage.run(20_000);
      changeNodes(stage, () => nodes);
      stage.run(80_000);
      stage.expectNotDecided('rejoin-started', 'n2');
      stage.expectNotDecided('server-started', 'n2');
      stage.host('n2').copyMs = null;
      stage.untilDecided('n2', 'rejoined');
    },
    without: {
      rule: 'a rejoin that is under way is waited for',
      replacements: one('core/roles/removal.js', ' || isBeingRemade(k)', ''),
      shows: /n2 decided (rejoin|server)-started/,
    },
  },
];
