/** WAL that reaches the archive late or never, although PostgreSQL counts no failure. Pure. */

import { type ServerFacts, settingOf } from '../../polls/server-facts.js';
import { type Finding, finding } from '../finding.js';

export function archivingFindings(facts: ServerFacts): readonly Finding[] {
  return [...timeoutFindings(facts), ...stallFindings(facts)];
}

/** Standbys are checked too, because each may become master. */
function timeoutFindings(facts: ServerFacts): readonly Finding[] {
  const name = 'archive_timeout';
  if (settingOf(facts, 'archive_mode') === 'off' || settingOf(facts, name) !== '0') return [];
  const text = `${name} is 0, so only full WAL segments are archived: a restore of a quiet database can lose hours of commits`;
  return [finding('warning', facts, name, text, `pgkeeper set ${name}=60s`)];
}

/** The diagnosis reports a counted failure and a missing command. */
function stallFindings(facts: ServerFacts): readonly Finding[] {
  const { archive } = facts;
  if (!archive?.isStalled || archive.failsOn !== null || archive.isSuspended) return [];
  return [
    finding(
      'warning',
      facts,
      'archive',
      'has archived nothing for over a minute, so its WAL piles up',
      'see its server log: archive_command may hang, or its program may be missing',
    ),
  ];
}
