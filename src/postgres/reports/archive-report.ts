/** What the master's worker knows about pgBackRest's archive. It travels in the worker report. */

/** A timeline in the archive that is later than the master's. */
export interface ForeignTimeline {
  readonly timeline: number;
  readonly repo: number;
  /** The archive's folder in that repository. */
  readonly folder: string;
  /** A master of pgkeeper has written it. */
  readonly isMarked: boolean;
}

/** Why archiving fails: the tool's error, or the folder in which another server's segment has the same name. */
export type ArchiveCause = { readonly error: string } | { readonly takenIn: string };

export interface ArchiveReport {
  readonly foreign: ForeignTimeline | null;
  readonly cause: ArchiveCause | null;
}
