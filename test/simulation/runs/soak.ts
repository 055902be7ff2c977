/** `npm run soak`: runs fresh seeds for a given time, or replays one seed. --help lists the options. */
import { isMainThread, parentPort, workerData } from 'node:worker_threads';
import { readArguments, wrongUsage } from '#arguments';
import { mutations } from '../mutations/mutations.js';
import type { Variant } from '../mutations/variant.js';
import { replay } from './replay.js';
import { soak, soakThread } from './soak-threads.js';

const usage = `npm run soak [-- options]
  --minutes N       run for N minutes (default 60)
  --seeds COUNT     run COUNT seeds instead
  --jobs N          use N threads (default 1)
  --from SEED       start at SEED (default: random)
  --storms          run storms: sync is on, and faults disturb every election
  --replicas        add replicas to each cluster
  --seed SEED       print the transcript of one seed; !! marks violations
  --shrink          with --seed: print the smallest run that breaks the same rule
  --mutation TEXT   apply the mutation whose name contains TEXT
  --like TEXT       use that mutation's clusters and faults with the real core
  --only LIST, --operations LIST
                    with --seed: keep only these faults or operations,
                    by number (such as 1,4); '-' keeps none`;

const { values } = readArguments({
  usage,
  numbers: ['minutes', 'seeds', 'jobs', 'from', 'seed'],
  options: {
    minutes: { type: 'string' },
    seeds: { type: 'string' },
    jobs: { type: 'string', default: '1' },
    from: { type: 'string' },
    seed: { type: 'string' },
    storms: { type: 'boolean', default: false },
    replicas: { type: 'boolean', default: false },
    shrink: { type: 'boolean', default: false },
    mutation: { type: 'string' },
    like: { type: 'string' },
    only: { type: 'string' },
    operations: { type: 'string' },
  },
  args: isMainThread ? process.argv.slice(2) : [],
});

for (const name of ['shrink', 'only', 'operations'] as const)
  if (values[name] && values.seed === undefined) wrongUsage(`--${name} needs --seed`, usage);
for (const name of ['minutes', 'seeds', 'jobs'] as const)
  if (Number(values[name]) === 0) wrongUsage(`--${name} 0 would test nothing`, usage);
for (const text of [values.mutation, values.like]) {
  const names = mutations.map(({ name }) => name);
  if (text !== undefined && !names.some((name) => name.includes(text)))
    wrongUsage(`no mutation has "${text}" in its name. The mutations are:\n  ${names.join('\n  ')}`, usage);
}

const variant: Variant = {
  mutation: values.mutation ?? null,
  like: values.like ?? null,
  storms: values.storms,
  replicas: values.replicas,
};
if (!isMainThread) await soakThread(parentPort, workerData);
else if (values.seed !== undefined) {
  const { only = null, operations = null, shrink } = values;
  process.exitCode = (await replay({ seed: Number(values.seed), variant, only, operations, shrink })) ? 1 : 0;
} else {
  const failures = await soak({
    script: new URL(import.meta.url),
    jobs: Number(values.jobs),
    seeds: values.seeds === undefined ? null : Number(values.seeds),
    minutes: Number(values.minutes ?? 60),
    from: values.from === undefined ? null : Number(values.from),
    variant,
  });
  process.exitCode = failures === 0 ? 0 : 1;
}
