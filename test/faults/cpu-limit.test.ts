/** A master whose server has a container's CPU limit. Its worker shares that limit, unless it is favoured. */
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../src/testbed/until.js';
import { whyNoQuota, withQuota } from '../support/cpu-quota.js';
import type { FaultScene } from '../support/fault-scene.js';
import { takenOver } from '../support/fault-suite.js';
import { untilSpared } from '../support/permit.js';
import { permitSuite, staying } from '../support/permit-faults.js';
import { withLoad } from '../support/server-load.js';

const options = { whyNot: whyNoQuota() };

function overloaded<T>(
  { master }: FaultScene,
  cores: number,
  during: () => Promise<T>,
  isFavoured = false,
): Promise<T> {
  return withQuota(master, cores, () => withLoad([master], 'queries', 80, during), isFavoured);
}

/** The stall costs the worker its votes, so it has to log in again. */
async function afterStall({ master }: FaultScene, ms: number): Promise<void> {
  master.worker.freeze();
  await delay(4000);
  master.worker.thaw();
  await delay(ms);
}

permitSuite(
  'a master from init under a CPU limit, with worker_grace = 15 s',
  { 'pg_keeper.worker_grace': '15s' },
  (step) => {
    for (const [title, cores, seconds] of [
      ['half a core', 0.5, 30],
      ['a fifth of a core', 0.2, 90],
    ] as const)
      step(
        `80 running queries on ${title} for ${seconds} s`,
        options,
        staying((scene) => overloaded(scene, cores, () => delay(seconds * 1000))),
      );

    step(
      '80 running queries on a fifth of a core for 70 s, and a favoured worker stalls for 4 s',
      options,
      staying((scene) => overloaded(scene, 0.2, () => afterStall(scene, 66_000), true)),
    );

    step('80 running queries on a fifth of a core, and the worker is stopped', options, async (scene) => {
      await untilSpared(scene.master.server);
      return overloaded(scene, 0.2, async () => {
        await afterStall(scene, 5000);
        scene.strike();
        scene.master.worker.freeze();
        await until('a standby is promoted', () => scene.decided('promoted') > 0, 120_000, 500);
        return takenOver(scene, ['master-ready']);
      });
    });
  },
);
