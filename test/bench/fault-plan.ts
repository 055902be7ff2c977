/** The faults and repairs of benchmark case `random`. The same seed gives the same plan. */
import { Random } from '../simulation/model/random.js';

const faults = ['power loss', 'crash', 'worker killed', 'freeze', 'cut'] as const;
export type Fault = (typeof faults)[number];

export interface PlanStep {
  readonly atMs: number;
  readonly node: string;
  readonly fault: Fault;
  readonly isRepair: boolean;
}

export interface FaultPlan {
  readonly steps: readonly PlanStep[];
  /** For how long two of the three nodes have a fault. */
  readonly majorityHurtMs: number;
}

export const planMs = 180_000;
const nodes = ['n1', 'n2', 'n3'];
/** Plans differ widely in this share, and it decides the result. Only those within these limits compare. */
const majorityHurtShare = { least: 0.21, most: 0.24 };

export function planOf(seed: number): FaultPlan {
  const random = new Random(seed);
  for (;;) {
    const plan = drawPlan(random);
    const share = plan.majorityHurtMs / planMs;
    if (share >= majorityHurtShare.least && share <= majorityHurtShare.most) return plan;
  }
}

function drawPlan(random: Random): FaultPlan {
  const steps: PlanStep[] = [];
  const hurt = new Map<string, Fault>();
  let majorityHurtMs = 0;
  for (let atMs = 0; atMs < planMs; ) {
    if (hurt.size === 2 || (hurt.size === 1 && random.chance(0.5))) {
      const [node, fault] = random.pick([...hurt]);
      hurt.delete(node);
      steps.push({ atMs, node, fault, isRepair: true });
    } else {
      const [node, fault] = [random.pick(nodes.filter((name) => !hurt.has(name))), random.pick(faults)];
      // The worker starts a crashed server, so a crash needs no repair.
      if (fault !== 'crash') hurt.set(node, fault);
      steps.push({ atMs, node, fault, isRepair: false });
    }
    const pauseMs = Math.min(random.between(1000, 6000), planMs - atMs);
    if (hurt.size === 2) majorityHurtMs += pauseMs;
    atMs += pauseMs;
  }
  return { steps, majorityHurtMs };
}
