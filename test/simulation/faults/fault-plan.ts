/**
 * Plans the faults of a run in advance, from the seed. Each fault has a start and a duration, so a failing
 * run can be repeated with fewer of them. faults.ts injects them.
 */
import type { ReasonCode } from '../../../src/core/model/reasons.js';
import type { Random } from '../model/random.js';

/** A decision that triggers a fault. The windows that matter are only milliseconds wide. */
export interface Ambush {
  readonly code: ReasonCode;
  /** How many of these decisions pass before the fault strikes. */
  readonly skip: number;
  readonly delayMs: number;
}

export interface Fault {
  /** When the fault begins. With an ambush, the earliest time at which it may begin. */
  readonly at: number;
  readonly ambush: Ambush | null;
  readonly kind: FaultKind;
  /** The index of the target node, unless `aim` selects it by role. */
  readonly node: number;
  readonly other: number;
  /**
   * The target's role when the fault begins. 'actor' is the host that made the decision, and 'peer' is
   * another.
   */
  readonly aim: 'any' | 'master' | 'standby' | 'actor' | 'peer';
  readonly forMs: number;
  /** A number in [0, 1) for any further choice that this kind of fault needs. */
  readonly choice: number;
}

const faultKinds = [
  'cut-pair',
  'cut-one-way',
  'isolate',
  'isolate-one-way',
  'reject',
  'partition',
  'flap',
  'slow-path',
  'loss',
  'kill-worker',
  'stop-worker',
  'stall-worker',
  'kill-guard',
  'crash-server',
  'freeze-server',
  'freeze-host',
  'pause-machine',
  'power-off',
  'power-off-all',
  'backend-crash',
  'restart-server',
  'stop-server',
  'checkpointer-busy',
  'remove-wal',
  'pause-replay',
  'block-replay',
  'slow-replay',
  'slow-disk',
  'slow-server',
  'connections-full',
  'jump-wall',
  'start-fails',
  'witness-crash',
  'witness-restart',
  'witness-power',
  'witness-freeze',
  'witness-replaced',
] as const;

/** Storms have runs of their own (storm-plan.ts). Faults of zones need a cluster with zones. permit-plan.ts adds `streams-only`, and slow-plan.ts `slow-hosts`. */
export type FaultKind =
  | (typeof faultKinds)[number]
  | 'storm'
  | 'streams-only'
  | 'slow-hosts'
  | 'zone-power-off'
  | 'zone-isolate'
  | 'zone-cut';

/**
 * Faults that a cluster must survive without a change of master (L2). harmless.ts sets target and duration.
 */
export const harmlessKinds: readonly FaultKind[] = [
  'cut-pair',
  'isolate',
  'stall-worker',
  'slow-path',
  'kill-worker',
  'stop-worker',
  'backend-crash',
  'crash-server',
  'stop-server',
  'freeze-server',
  'pause-replay',
  'block-replay',
  'slow-replay',
  'slow-server',
  'jump-wall',
];

/** Draws a duration: short (around the protocol's fixed timeouts), around T, or well beyond T. */
function durationOf(random: Random, failoverMs: number): number {
  const u = random.unit();
  if (u < 0.3) return random.between(20, 2000);
  if (u < 0.7) return random.between(0.15, 1.4) * failoverMs;
  return random.between(1.4, 6) * failoverMs;
}

export interface PlanOptions {
  readonly from: number;
  readonly nodes: number;
  readonly bursts: number;
  /** The cluster's T. The durations of faults and pauses are proportional to it. */
  readonly failoverMs: number;
  /** The mean pause between bursts, in multiples of T. */
  readonly every: number;
  /** A quiet period of `forMs` before the burst with this index. Real clusters are quiet most of the time. */
  readonly quiet: { readonly before: number; readonly forMs: number } | null;
  /** How many faults wait for a decision. By default, the seed decides. */
  readonly ambushes?: number;
  readonly kinds?: readonly FaultKind[];
  readonly aims?: readonly Fault['aim'][];
  /** The decisions at which faults strike, several times. By default, the seed decides. */
  readonly ambushCodes?: readonly ReasonCode[];
}

/** Plans bursts of one to four overlapping faults. The cluster may or may not recover between them. */
export function planFaults(random: Random, options: PlanOptions): readonly Fault[] {
  const kinds = options.kinds ?? faultKinds;
  const aims = options.aims ?? (['any', 'master', 'master', 'standby'] as const);
  const faults: Fault[] = [];
  const everyMs = Math.max(8000, options.every * options.failoverMs);
  let at = options.from + random.between(0, everyMs);
  for (let burst = 0; burst < options.bursts; burst++) {
    if (options.quiet?.before === burst) at += options.quiet.forMs;
    const size = random.pick([1, 1, 1, 2, 2, 3, 4]);
    let time = at;
    for (let i = 0; i < size; i++) {
      const node = random.integer(0, options.nodes - 1);
      faults.push({
        at: Math.round(time),
        ambush: null,
        kind: random.pick(kinds),
        node,
        other: (node + random.integer(1, Math.max(1, options.nodes - 1))) % options.nodes,
        aim: random.pick(aims),
        forMs: Math.round(durationOf(random, options.failoverMs)),
        choice: Math.round(random.unit() * 1000) / 1000,
      });
      time += random.chance(0.4) ? random.between(0, 300) : random.between(0, 1.2) * options.failoverMs;
    }
    at = time + random.between(0.2, 1.8) * everyMs;
  }
  return [...faults, ...planAmbushes(random, options, kinds, faults)];
}

const ambushCodes: readonly ReasonCode[] = [
  'master-suspected',
  'master-crashed',
  'election-first',
  'votes-held',
  'nodes-frozen',
  'peer-ahead',
  'promoting',
  'promoted',
  'epoch-established',
  'master-ready',
  'lease-lapsed',
  'lease-kept',
  'claim-failed',
  'server-retired',
  'server-started',
  'rejoin-started',
  'rejoined',
  'sync-change',
  'sync-changed',
  'went-async',
  'node-following',
  'voter-added',
  'voter-removed',
  'switchover-started',
  'handing-over',
  'handover-stopped',
  'handed-over',
  'handover-received',
  'handover-broken-off',
];

/** Plans the faults that wait for a decision. Each is armed shortly before one of the bursts. */
function planAmbushes(
  random: Random,
  options: PlanOptions,
  kinds: readonly FaultKind[],
  bursts: readonly Fault[],
): readonly Fault[] {
  const chosen = options.ambushes ?? (options.ambushCodes === undefined ? undefined : 12);
  if (chosen === undefined && random.chance(0.3)) return [];
  return Array.from({ length: chosen ?? random.integer(1, 8) }, () => {
    const node = random.integer(0, options.nodes - 1);
    return {
      at: Math.max(options.from, random.pick(bursts).at - random.integer(0, 5000)),
      ambush: {
        code: random.pick(options.ambushCodes ?? ambushCodes),
        skip: random.pick([0, 0, 0, 1, 3]),
        delayMs: random.chance(0.5) ? random.between(0, 3) : random.between(0, 60),
      },
      kind: random.pick(kinds),
      node,
      other: (node + random.integer(1, Math.max(1, options.nodes - 1))) % options.nodes,
      aim: random.pick(['actor', 'actor', 'peer', 'master', 'any'] as const),
      forMs: Math.round(durationOf(random, options.failoverMs)),
      choice: Math.round(random.unit() * 1000) / 1000,
    };
  });
}

export function describeFault(fault: Fault): string {
  const who = fault.aim === 'any' ? `n${fault.node + 1}` : fault.aim;
  const when = fault.ambush === null ? '' : ` at ${fault.ambush.code}`;
  return `${fault.kind} ${who} (other n${fault.other + 1}, ${fault.choice}) for ${fault.forMs} ms${when}`;
}
