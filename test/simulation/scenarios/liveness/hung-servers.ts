/** The master's server hangs for less than T (I26). */
import { one, type Scenario } from '../scenario.js';

export const hungServers: readonly Scenario[] = [
  {
    name: 'I26 a hung master resumes between its last probe and T',
    why: 'the worker would kill a server that answers again, because it has not asked since',
    setting: {
      nodes: 3,
      names: 'ANY 1 (n1, n2, n3)',
      settings: { keepaliveTimeMs: 20_000, keepaliveCount: 3, leaseTtlMs: 40_000 },
    },
    script(stage) {
      // Each hang begins at another point of the interval between two probes.
      for (let hang = 0; hang < 3; hang += 1) {
        stage.server('n1').freeze();
        stage.run(37_000);
        stage.server('n1').thaw();
        stage.run(50_000);
        stage.expectNotDecided('server-frozen');
        stage.expect('n1 is master', stage.isMaster('n1'));
      }
    },
    without: {
      rule: 'a probe waits until the next one begins',
      replacements: one(
        'core/own-server/own-server.js',
        'Math.max(probeTimeoutMs(k), probeEveryMs(k))',
        'probeTimeoutMs(k)',
      ),
      shows: /server-frozen/,
    },
  },
];
