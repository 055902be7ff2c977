/** The rules of release 0.7.0 on when a master with a permit is replaced. Random faults must find each. */
import { type Mutation, one } from './mutation.js';

export const mutationsOfPermits: readonly Mutation[] = [
  {
    name: 'streams alone keep a master',
    replacements: one('core/detection/suspicion.js', 'ignoresStreams(k, link)', 'false'),
    caughtBy: ['L4'],
    isSoaked: true,
    seeds: [94],
  },
  {
    name: 'every poll of a standby counts for worker_grace',
    replacements: one('worker/worker.js', 'couldTakeOver(this.#keeper)', 'true'),
    caughtBy: ['L5'],
    isSoaked: true,
    seeds: [211],
  },
  {
    name: 'only worker and guard end a master with a spent permit',
    replacements: [],
    inModel({ hosts }) {
      for (const { server } of hosts) if (server.gate !== null) server.gate.mistake = 'never-ends';
    },
    caughtBy: ['L4'],
    isSoaked: true,
    seeds: [188],
  },
];
