/** Which findings are expected during planned work, and so need not page yet. Pure. */

import { slotNameOf } from '../../core/formats/slot-names.js';
import { isInMaintenance, openRequest, pauseOf } from '../../core/model/plan.js';
import type { Registry } from '../../core/model/types.js';
import type { RunningWork } from '../polls/running-work.js';
import type { Finding } from './finding.js';
import { eventCommandFails } from './subjects/failed-checks.js';

/** These report the work itself. */
const workCodes = ['paused', 'maintenance', 'pending-restart', 'request-open', 'password-change-open'];
/** While a node is out, the cluster has less to spare. */
export const reserveCodes = [
  'failover',
  'no-candidate',
  'degraded',
  'too-few-standbys',
  'one-zone',
  'startup-grace',
];
/** A restart, an upgrade or a switchover may take any node down, and ends by its own timeout. */
const restartCodes = [
  ...reserveCodes,
  ...['unreachable', 'no-worker', 'no-master', 'not-streaming', 'last-contact', 'commits-wait', 'replica'],
  ...['no-vote', 'replaced', 'archive-suspended'],
];

export function isExpected({ code, node, subject }: Finding, registry: Registry, work: RunningWork): boolean {
  // The next node pages only once this finding lasts.
  if (code === eventCommandFails.code) return false;
  const isOut = (name: string): boolean => isInMaintenance(registry, name) || work.rebuilds.includes(name);
  const kind = code === 'replica' ? (subject ?? '') : code;
  if (workCodes.includes(kind) || (node !== null && isOut(node))) return true;
  const setupCodes = registry.voters.length < 2 ? ['quorum', ...reserveCodes] : ['two-nodes'];
  if (work.isBeingSetUp && setupCodes.includes(code)) return true;
  if (code === 'vacuum-blocked')
    return registry.nodes.some(({ name }) => isOut(name) && slotNameOf(name) === subject);
  if (work.isRestarting || openRequest(registry) !== null) return restartCodes.includes(code);
  if (pauseOf(registry) !== null && code === 'failover') return true;
  return registry.nodes.some(({ name }) => isOut(name)) && reserveCodes.includes(code);
}
