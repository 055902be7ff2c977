/**
 * Replays one seed and prints its transcript. It can also search for a smaller run that breaks the same rule.
 */
import { describeFault } from '../faults/fault-plan.js';
import { prepare, replayLine, type Variant } from '../mutations/variant.js';
import { type RunOptions, type RunResult, run } from './run.js';
import { shrink } from './shrink.js';

export interface ReplayOptions {
  readonly seed: number;
  readonly variant: Variant;
  /** The numbers of the faults and operations to keep, such as '1,4'. '-' keeps none, and null keeps all. */
  readonly only: string | null;
  readonly operations: string | null;
  readonly shrink: boolean;
}

function numbers(text: string): readonly number[] {
  return text === '-' ? [] : text.split(',').map(Number);
}

/** Returns true if a rule was broken. */
export async function replay(request: ReplayOptions): Promise<boolean> {
  const prepared = await prepare(request.variant);
  const options: RunOptions = {
    ...prepared.optionsOf(request.seed),
    ...(request.only === null ? {} : { only: numbers(request.only) }),
    ...(request.operations === null ? {} : { onlyOperations: numbers(request.operations) }),
  };
  const result = run({ ...options, recording: true });
  const [first] = result.violations;
  if (!request.shrink || first === undefined) {
    print(result, options);
    return first !== undefined;
  }
  const smaller = shrink(options, first.rule);
  print(run({ ...options, ...smaller, recording: true, stopAtFirst: true }), { ...options, ...smaller });
  console.log(`\n${replayLine(request.seed, request.variant, smaller.only, smaller.onlyOperations)}`);
  return true;
}

function print(result: RunResult, { only, onlyOperations }: RunOptions): void {
  const { topology, faults, operations, violations, cluster } = result;
  const { keepaliveTimeMs, keepaliveCount, leaseTtlMs, quorum } = topology.settings;
  console.log(
    `seed ${result.seed}: ${topology.nodes} nodes, synchronous_standby_names '${topology.desiredSync}', keepalive ${keepaliveTimeMs} ms x ` +
      `${keepaliveCount}, lease_ttl ${leaseTtlMs} ms, quorum ${quorum}, latency ${topology.latencyMs} ms`,
  );
  for (const line of cluster.world.transcript ?? []) console.log(line);
  console.log('');
  for (const [i, fault] of faults.entries()) {
    if (only === undefined || only.includes(i))
      console.log(`fault ${i}: from ${(fault.at / 1000).toFixed(3)}: ${describeFault(fault)}`);
  }
  for (const [i, { at, kind, node, desiredSync }] of operations.entries()) {
    if (onlyOperations === undefined || onlyOperations.includes(i))
      console.log(`operation ${i}: at ${(at / 1000).toFixed(3)}: ${kind} n${node + 1} '${desiredSync}'`);
  }
  for (const { rule, at, what } of violations)
    console.log(`!! ${rule} at ${(at / 1000).toFixed(3)}: ${what}`);
  if (violations.length === 0) console.log('no violation');
}
