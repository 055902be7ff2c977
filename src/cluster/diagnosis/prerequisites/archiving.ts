/** WAL that reaches the archive late or never, although PostgreSQL counts no failure. Pure. */

import { type ServerFacts, settingOf } from '../../polls/server-facts.js';
import { type Advice, type Finding, faultAbout, finding } from '../finding.js';

export const stallAdvice: Advice = {
  text: 'has archived nothing for over a minute, so its WAL piles up',
  fix: 'read its PostgreSQL log: archive_command may hang, or its program may be missing',
};

const longestLossSeconds = 300;
/** It leaves a minute for the upload. Each timeout uses a whole segment, so a shorter one fills the disk sooner if the archive fails. */
export const usualArchiveTimeout = '4min';

export function archivingFindings(facts: ServerFacts): readonly Finding[] {
  return [...timeoutFindings(facts), ...stallFindings(facts)];
}

/** Standbys are checked too, because each may become master. */
function timeoutFindings(facts: ServerFacts): readonly Finding[] {
  const name = 'archive_timeout';
  const seconds = Number(settingOf(facts, name) || Number.NaN);
  if (settingOf(facts, 'archive_mode') === 'off' || !(seconds === 0 || seconds > longestLossSeconds))
    return [];
  const text =
    seconds === 0
      ? `${name} is 0, so only full WAL segments are archived: a restore of a quiet database can lose hours of commits`
      : `${name} is ${seconds} s, so a restore can lose the commits of that time`;
  return [finding('warning', facts, name, text, `pgkeeper set ${name}=${usualArchiveTimeout}`)];
}

/** The diagnosis reports a counted failure and a missing command. */
function stallFindings(facts: ServerFacts): readonly Finding[] {
  const { archive } = facts;
  if (!archive?.isStalled || archive.failsOn !== null || archive.isSuspended) return [];
  // A poll sees only the master's stall. With archive_mode = always, the workers report a standby's from here.
  const { text, fix } = stallAdvice;
  return [
    facts.inRecovery
      ? faultAbout(facts.name, 'archive', text, fix)
      : finding('warning', facts, 'archive', text, fix),
  ];
}
