/** Finds where the slot pg_conflict_detection holds back VACUUM with no end. Pure. */

import { conflictSlot, majorOfNumber, since } from '../../../core/formats/postgres-versions.js';
import { shellWord } from '../../../text/shell-word.js';
import { type ServerFacts, settingOf } from '../../polls/server-facts.js';
import { type Finding, finding } from '../finding.js';

export function deadRowFindings(facts: ServerFacts): readonly Finding[] {
  return facts.inRecovery ? leftSlotFindings(facts) : subscriptionFindings(facts);
}

/** A restore disables every subscription. */
function subscriptionFindings(facts: ServerFacts): readonly Finding[] {
  return (facts.retainingSubscriptions ?? []).map((name) =>
    finding(
      'warning',
      facts,
      'slots',
      `the subscription ${name} is disabled and has retain_dead_tuples, so the slot "${conflictSlot}" holds back VACUUM`,
      `enable it, or in its database: ALTER SUBSCRIPTION ${name} SET (retain_dead_tuples = false);`,
    ),
  );
}

/** A former master has this slot if somebody else than pgkeeper has started it as a standby. */
function leftSlotFindings(facts: ServerFacts): readonly Finding[] {
  const isReserved = majorOfNumber(facts.versionNum) >= since.conflictDetectionSlot;
  if (!isReserved || !facts.slots.some(({ name }) => name === conflictSlot)) return [];
  const harm =
    settingOf(facts, 'hot_standby_feedback') === 'on'
      ? 'it holds back VACUUM on the master'
      : 'with hot_standby_feedback it would hold back VACUUM on the master';
  return [
    finding(
      'warning',
      facts,
      'slots',
      `this standby has the slot "${conflictSlot}" from its time as master: ${harm}, and SQL cannot drop it`,
      `pgkeeper restart ${shellWord(facts.name)} removes it; on a server that is no node, stop PostgreSQL, remove pg_replslot/${conflictSlot} from its data directory, and start it`,
    ),
  ];
}
