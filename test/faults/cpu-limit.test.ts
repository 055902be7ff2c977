/** A master whose server and worker share a container's CPU limit. */
import { setTimeout as delay } from 'node:timers/promises';
import { whyNoQuota, withQuota } from '../support/cpu-quota.js';
import { permitSuite, staying } from '../support/permit-faults.js';
import { withLoad } from '../support/server-load.js';

const loads = [
  ['half a core', 0.5, 30, {}],
  ['a fifth of a core', 0.2, 90, { knownGap: 'Its worker cannot log in within worker_grace (gaps.md).' }],
] as const;

permitSuite('a master from init under a CPU limit', {}, (step) => {
  for (const [title, cores, seconds, options] of loads)
    step(
      `80 running queries on ${title} for ${seconds} s`,
      { whyNot: whyNoQuota(), ...options },
      staying(({ master }) =>
        withQuota(master, cores, () => withLoad([master], 'queries', 80, () => delay(seconds * 1000))),
      ),
    );
});
