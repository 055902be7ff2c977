/** Maps the many failures of PostgreSQL and the network to the few that the core distinguishes. */
import type { LinkFailure } from '../../core/model/types.js';
import type { FailureKind } from '../client/failure.js';

export function linkFailureOf(kind: FailureKind): LinkFailure {
  switch (kind) {
    case 'refused':
      return 'refused';
    case 'timeout':
      return 'timeout';
    // A local error or an answer in another protocol is no sign of life. Unlike `refused`, it is no evidence
    // of a crash either.
    case 'local':
    case 'protocol':
    case 'unreachable':
      return 'unreachable';
    case 'cut':
    case 'crash-shutdown':
      return 'cut';
    case 'admin-shutdown':
      return 'planned-stop';
    case 'starting-up':
      return 'starting-up';
    case 'shutting-down':
      return 'shutting-down';
    default:
      // Any other error came from a running PostgreSQL server.
      return 'speaks';
  }
}
