/** People remove a node whose server is being copied, and add it again (I22). */
import { removeWal } from '../process-faults.js';
import { changeNodes, removeNode } from './circumstances.js';
import { one, type Scenario } from './scenario.js';

export const addedAgain: readonly Scenario[] = [
  {
    name: 'I22 a node is removed and added again while its server is being copied',
    why: 'its worker would start that server, and begin a second copy beside the first',
    setting: { nodes: 4, names: 'ANY 1 (*)' },
    play(stage) {
      const { nodes } = stage.row('n1');
      stage.host('n2').copyMs = 120_000;
      stage.powerOff('n2');
      stage.writeAll();
      stage.run(20_000);
      removeWal(stage.server('n1'));
      stage.boot('n2');
      stage.untilDecision('n2', 'rejoin-started');
      stage.until('n2 is stopped', () => stage.server('n2').life === 'down');
      // So the adapter finds every server that is fenced or half copied.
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
