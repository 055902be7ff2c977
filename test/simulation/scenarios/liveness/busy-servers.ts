/** Servers that answer, but slowly. */
import { one, type Scenario } from '../scenario.js';

/** The cluster that `init` and `join` make. */
const setting = {
  nodes: 3,
  names: 'ANY 1 (n1, n2, n3)',
  settings: { keepaliveTimeMs: 1000, keepaliveCount: 5, leaseTtlMs: 3333 },
};

export const busyServers: readonly Scenario[] = [
  {
    name: 'L1 standbys with many locks elect a master',
    why: 'each round would end before the votes are granted',
    setting,
    script(stage) {
      for (const name of ['n2', 'n3']) stage.server(name).lockScanMs = 1000;
      stage.powerOff('n1');
      stage.untilAnyMaster(['n2', 'n3'], 15_000);
    },
    without: {
      rule: 'a vote that nobody has refused gets its whole deadline',
      replacements: one('core/election/voting.js', '!isRefused || ', ''),
      shows: /is master/,
    },
  },
];
