/** Workers at rest poll less. They notice a fault as soon as others, and tolerate as much. */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { failoverMs, installed } from '../steps/permits.js';

/** The last poll is then between 0 and 0.45 T old, depending on the seed. */
function untilRest(stage: Stage): void {
  const isAtRest = () => stage.cluster.hosts.every(({ worker }) => worker?.isAtRest() === true);
  stage.until('all workers rest', isAtRest);
  stage.run(failoverMs + ((stage.now * 977) % failoverMs));
  stage.expect('the rest lasts', isAtRest());
  stage.forgetDecisions();
}

export const restingWorkers: readonly Scenario[] = [
  {
    name: 'a master that is lost at rest is replaced after T',
    why: 'its silence counts from the last heartbeat',
    setting: installed(),
    script(stage) {
      untilRest(stage);
      stage.powerOff('n1');
      stage.untilAnyMaster(['n2', 'n3'], failoverMs + 1500);
    },
  },
  {
    name: 'a master that is silent for 0.6 T at rest is not suspected',
    why: 'the last poll may be older than the last heartbeat',
    setting: installed(),
    script(stage) {
      untilRest(stage);
      stage.host('n1').pause();
      stage.run(0.6 * failoverMs);
      stage.host('n1').unpause(0);
      stage.run(2 * failoverMs);
      stage.expectNotDecided('master-suspected');
    },
    without: {
      rule: 'the heartbeats go on at rest',
      replacements: one(
        'core/links/rest.js',
        'alignedMs(since, everyMs)',
        '0.4 * failoverTimeMs(k.settings)',
      ),
      shows: /master-suspected/,
    },
  },
  {
    name: 'a master whose host was suspended at rest gives up its votes',
    why: 'its clock has stood still, so the next heartbeat seems to be on time',
    setting: installed(),
    script(stage) {
      untilRest(stage);
      stage.host('n1').pause();
      stage.run(0.5 * failoverMs);
      stage.host('n1').unpause(0.5 * failoverMs);
      stage.untilDecided('n1', 'lease-lapsed', failoverMs / 10 + 100);
    },
  },
  {
    name: "the loss of a worker's vote or of a stream ends the rest",
    why: 'a successor must be judged by fresh polls',
    setting: installed(),
    script(stage) {
      const isAwake = (name: string) => () => stage.host(name).worker?.isAtRest() === false;
      untilRest(stage);
      stage.host('n1').killWorker();
      stage.until('n2 wakes', isAwake('n2'), failoverMs / 2);
      stage.host('n1').startWorker();
      untilRest(stage);
      stage.powerOff('n3');
      stage.until('n1 wakes', isAwake('n1'), failoverMs / 2);
    },
  },
];
