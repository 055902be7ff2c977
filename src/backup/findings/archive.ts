/** A WAL archive that does not work. Pure. */

import {
  type Advice,
  type Condition,
  condition,
  type Finding,
  findingOf,
  nodeFinding,
} from '../../cluster/diagnosis/finding.js';
import { stallAdvice } from '../../cluster/diagnosis/prerequisites/archiving.js';
import { answeringNodes, type ClusterPoll, masterHealthOf } from '../../cluster/polls/cluster-poll.js';
import type { Answered } from '../../cluster/polls/server-poll.js';
import { hex8 } from '../../core/formats/timeline-history.js';
import type { ArchiveFigures } from '../../core/model/server-figures.js';
import type { ArchiveCause, ForeignTimeline } from '../../postgres/reports/archive-report.js';
import { ageText } from '../../text/duration.js';
import { oneLine } from '../../text/one-line.js';

const failing = condition('archive-failing', 'warning', 'archive', 'none');
/** PostgreSQL counts no failure for a command that hangs or is not found. `check` has its own finding. */
const stalled = condition('archive-stalled', 'warning', 'archive', 'none', ['status']);
const suspended = condition('archive-suspended', 'warning', 'archive', 'none');
const behind = condition('archive-behind', 'warning', 'archive', 'none');
const discarded = condition('archive-discarded', 'warning', 'archive', 'none');
const foreignTimeline = condition('archive-foreign-timeline', 'warning', 'archive', 'none');

const maxDelaySeconds = 240;

const correctFix = 'repair the archive, or correct archive_command with pgkeeper set';

const moveFiles = (folder: string, pattern: string): string =>
  `move ${oneLine(folder)}/${pattern} out of the repository`;
const seeGuide = '(docs/wal-archive.md, "Another server\'s timeline")';

/** The worker knows the cause only with pgBackRest. */
function withCause(advice: Advice, cause: ArchiveCause | null | undefined): Advice {
  if (!cause || !('error' in cause)) return advice;
  return { text: `${advice.text}: pgBackRest says ${oneLine(cause.error)}`, fix: correctFix };
}

function failureAdvice(file: string, cause: ArchiveCause | null | undefined): Advice {
  const text = `cannot archive ${file}, so its WAL piles up`;
  if (!cause || 'error' in cause)
    return withCause({ text, fix: `look for the error in its PostgreSQL log; then ${correctFix}` }, cause);
  // A promotion does not ask the archive for a free number, because the archive may hang.
  return {
    text: `${text}: another server has archived this timeline, as a restore by hand does`,
    fix: `stop that server, ${moveFiles(cause.takenIn, `${file.slice(0, 8)}????????`)}, and run pgkeeper backup now ${seeGuide}`,
  };
}

function foreignFinding({ timeline, repo, folder, isMarked }: ForeignTimeline): Finding {
  const move = `${moveFiles(folder, `${hex8(timeline)}*`)}${repo === 1 ? '' : ` repo${repo}`} ${seeGuide}`;
  return isMarked
    ? findingOf(
        foreignTimeline,
        null,
        `another cluster of pgkeeper has written timeline ${timeline} into the WAL archive, and a restore would follow that cluster`,
        `decide which cluster is in use, and stop the other. Only if this one stays, ${move}`,
      )
    : findingOf(
        foreignTimeline,
        null,
        `another server has written timeline ${timeline} into the WAL archive, so archiving would stop after a failover to that timeline`,
        `stop that server, or turn its archive_mode off. Then ${move}`,
      );
}

function discardFinding(name: string): Finding {
  const text =
    'has an archive_command that does nothing, so its WAL is thrown away, and commits made after the last backup cannot be restored';
  return nodeFinding(
    discarded,
    name,
    text,
    'correct archive_command with pgkeeper set, and then run pgkeeper backup now',
  );
}

export function archiveFindings(cluster: ClusterPoll): readonly Finding[] {
  return answeringNodes(cluster).flatMap(({ voter: { name }, poll }) => {
    const isMaster = name === cluster.registry.master;
    const foreign = isMaster ? poll.logins?.archive?.foreign : null;
    const health = isMaster ? masterHealthOf(cluster) : null;
    return [
      ...(health?.discardsWal
        ? [discardFinding(name)]
        : archiverFindings(name, poll, health?.archive ?? null)),
      ...(foreign ? [foreignFinding(foreign)] : []),
    ];
  });
}

function archiverFindings(
  name: string,
  { archiver, logins }: Answered,
  figures: ArchiveFigures | null,
): readonly Finding[] {
  const found = (kind: Condition, { text, fix }: Advice) => [nodeFinding(kind, name, text, fix)];
  const cause = logins?.archive?.cause;
  if (archiver?.failsOn) return found(failing, failureAdvice(archiver.failsOn, cause));
  if (archiver?.isSuspended)
    return found(suspended, {
      text: 'has archive_mode on and no archive_command, so its WAL piles up',
      fix: 'after a major upgrade, run pgkeeper upgrade again; otherwise: pgkeeper set archive_command=COMMAND',
    });
  if (figures?.isStalled) return found(stalled, withCause(stallAdvice, cause));
  if (figures === null || figures.delaySeconds <= maxDelaySeconds) return [];
  return found(behind, {
    text: `archives more slowly than it writes, so a restore would lack at least the last ${ageText(figures.delaySeconds * 1000)}`,
    fix: 'check the repository and the network, or archive in parallel',
  });
}
