/** The timeline that a recovery follows, and what it says of the WAL that it leaves aside. Pure. */
import { formatLsn, type Lsn } from '../../core/formats/lsn.js';
import type { ArchivedTimeline } from '../../process/archive/archive-contents.js';
import type { Branch } from '../../process/archive/choose-timeline.js';
import { timeText } from './target-time.js';

export interface Following {
  /** The value of recovery_target_timeline. */
  readonly setting: string;
  /** Only the archive has decided, so a later timeline that recovery cannot enter is a fault. */
  readonly isFromArchive: boolean;
  /** The cluster has left this timeline. So a time after its last commit is reached at its end. */
  readonly isAbandoned: boolean;
  /** Null if the archive cannot be listed. Recovery then asks restore_command for such WAL. */
  readonly aside: readonly Branch[] | null;
  /** The later timelines of which the archive has WAL, but no history file. */
  readonly unreachable: readonly ArchivedTimeline[];
  /** Where the last segment of each timeline begins. Empty if the archive cannot be listed. */
  readonly lastSegments: readonly Lsn[];
  /** The command line that follows another timeline, with the words that lead to it. */
  readonly adviceFor: (timeline: number) => string;
}

export function asideText({ timeline, fork, archivedAt, isOwn }: Branch, { adviceFor }: Following): string {
  const until = archivedAt === null ? '' : `, archived until ${timeText(archivedAt)}`;
  const origin =
    isOwn || archivedAt === null
      ? ''
      : ' No backup and no marker of pgkeeper is of that timeline, so a trial restore may have written it.';
  return `the archive also has WAL of timeline ${timeline} after ${formatLsn(fork)}${until}. This restore follows another timeline, and has none of those commits.${origin} To follow timeline ${timeline} instead, ${adviceFor(timeline)}`;
}
