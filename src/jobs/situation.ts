/** What the worker's state means for its jobs. */
import { parseState, type WorkerState } from '../text/worker-state.js';
import type { WorkerView } from '../worker/worker.js';

export interface Situation {
  readonly view: WorkerView;
  /** It is `unknown` until the worker has polled its server. */
  readonly state: WorkerState;
  readonly isMaster: boolean;
  /**
   * No election is near. A job must not slow an election down, or change slots during one. Maintenance counts as
   * calm: such a standby keeps receiving WAL, all of which its slots would retain if they did not advance.
   */
  readonly isCalm: boolean;
  /** The server runs and is a node of a cluster. */
  readonly isServing: boolean;
  /** `pgkeeper stop` asks the standbys when their master is down already. */
  readonly takesRequests: boolean;
  /** This node or its worker is about to stop, so a switchover must not wait for anything optional. */
  readonly isStopping: () => boolean;
}

export function situationOf(view: WorkerView, isStopping: () => boolean = () => false): Situation {
  const { hasRole, nodes, masterLeaves } = view;
  const state = parseState(hasRole ? view.state : '');
  const isNode = hasRole && nodes > 0 && state.name !== 'unreachable';
  return {
    view,
    state,
    isMaster: state.role === 'master',
    isCalm: state.isCalm && !masterLeaves && view.usesPermit !== true,
    isServing: isNode && state.name !== 'fenced' && state.name !== 'rejoining',
    takesRequests: isNode && !masterLeaves && !state.isChanging,
    isStopping,
  };
}

export const situationAtStart = situationOf({
  state: '',
  nodes: 0,
  hasRole: false,
  isClaiming: false,
  masterLeaves: false,
});
