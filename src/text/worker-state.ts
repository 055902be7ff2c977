/** The states that a worker reports (`stateName` of core/step.ts), and what follows from each. */

interface Traits {
  /** The part of the name before the colon. A state with a role implies that the server runs. */
  readonly role: 'master' | 'standby' | 'replica' | null;
  /** The node sees no failover coming, so its worker does its periodic work. */
  readonly isCalm: boolean;
  /** The node has its place in the cluster, and does not look for a master. */
  readonly isSettled: boolean;
  /** The worker is changing the role of its server: it runs an election, or a rejoin. */
  readonly isChanging: boolean;
}

const none: Traits = { role: null, isCalm: false, isSettled: false, isChanging: false };
const master: Traits = { ...none, role: 'master', isCalm: true, isSettled: true };
const standby: Traits = { ...none, role: 'standby' };
const replica: Traits = { ...none, role: 'replica', isCalm: true, isSettled: true };

const states = {
  'master:ready': master,
  'master:connected': master,
  'master:async': master,
  'standby:connected': { ...standby, isCalm: true, isSettled: true },
  'standby:ready': { ...standby, isCalm: true },
  'standby:suspecting': standby,
  'standby:alone': standby,
  'standby:blocked': standby,
  'standby:electing': { ...standby, isChanging: true },
  'replica:streaming': replica,
  'replica:waiting': replica,
  'replica:diverged': replica,
  'replica:promoted': { ...replica, isCalm: false },
  maintenance: { ...none, isCalm: true, isSettled: true },
  fenced: none,
  rejoining: { ...none, isChanging: true },
  unreachable: none,
} satisfies Record<string, Traits>;

export type StateName = keyof typeof states;

export interface WorkerState extends Traits {
  /** `unknown` stands for a state of a newer release. */
  readonly name: StateName | 'unknown';
  /** The state as the worker reports it. Output shows this, and no code tests it. */
  readonly text: string;
}

const known = new Map<string, WorkerState>(
  Object.entries(states).map(([text, traits]) => [text, { ...traits, name: text as StateName, text }]),
);

/** An unknown state has the traits of its role. A known one is the same object at each call. */
export function parseState(text: string): WorkerState {
  const state = known.get(text);
  if (state !== undefined) return state;
  const traits = [master, standby, replica].find(({ role }) => text.startsWith(`${role}:`)) ?? none;
  return { ...traits, name: 'unknown', text };
}
