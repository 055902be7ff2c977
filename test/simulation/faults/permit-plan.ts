/** Adds the faults that only a master with a permit outlasts. Other faults end too soon for L4 and L5 to judge it. */
import { outageTimeoutMs } from '../checks/outages.js';
import type { Topology } from '../model/cluster.js';
import type { Random } from '../model/random.js';
import type { Fault, FaultKind } from './fault-plan.js';

const lasting: readonly (readonly (readonly [FaultKind, Fault['aim']])[])[] = [
  [['streams-only', 'master']],
  [
    ['kill-worker', 'master'],
    ['streams-only', 'master'],
  ],
  [
    ['kill-worker', 'master'],
    ['kill-guard', 'master'],
  ],
  [
    ['kill-worker', 'master'],
    ['power-off', 'standby'],
  ],
  [
    ['kill-worker', 'master'],
    ['cut-pair', 'standby'],
  ],
];

/** A third of the isolations spare the streams. One run of four has a lasting fault before one of its bursts. */
export function withPermitFaults(
  drawn: readonly Fault[],
  topology: Topology,
  random: Random,
): readonly Fault[] {
  const faults = drawn.map(
    (fault): Fault =>
      fault.kind === 'isolate' && random.chance(1 / 3) ? { ...fault, kind: 'streams-only' } : fault,
  );
  if (!random.chance(0.25)) return faults;
  const failoverMs = topology.settings.keepaliveTimeMs * topology.settings.keepaliveCount;
  const forMs = outageTimeoutMs(topology) + 5 * failoverMs;
  const next = random.pick(faults.filter(({ ambush }) => ambush === null));
  const added = random.pick(lasting).map(([kind, aim], i) => ({
    ...next,
    kind,
    aim,
    forMs,
    at: Math.round(next.at + i * random.between(0, failoverMs)),
  }));
  return [
    ...faults.map((fault) => (fault.at < next.at ? fault : { ...fault, at: fault.at + forMs })),
    ...added,
  ];
}
