/**
 * What the dashboard's routes send to its page. The server and the browser code share this file, so it imports
 * nothing. Page and routes ship together: the shapes are no public interface. Times are ms since 1970.
 */

export type Level = 'ok' | 'warning' | 'problem';

/** The answer of /ui/data. */
export interface Overview {
  /** The node that serves the page. */
  readonly node: string;
  readonly clusterName: string;
  readonly version: string;
  /** When the cluster was polled, by that node's clock. */
  readonly at: number;
  readonly health: { readonly level: Level; readonly text: string };
  /** Null if no server could be read. `health` then says why. */
  readonly cluster: Cluster | null;
}

export interface Cluster {
  readonly epoch: number;
  /** The master in the cluster state. It may be down. */
  readonly master: string | null;
  readonly votes: { readonly voters: number; readonly needed: number; readonly held: number };
  /** What a commit waits for, as a sentence. */
  readonly sync: string;
  readonly members: readonly Member[];
  readonly takeover: Takeover;
  readonly warnings: readonly Warning[];
  /** Null if backups are neither watched nor tested. */
  readonly backups: Backups | null;
}

export interface Backups {
  /** The end of the newest backup. 0 if none has succeeded, and null if that is unknown. */
  readonly endedAt: number | null;
  readonly test: {
    readonly node: string;
    readonly hasPassed: boolean;
    readonly endedAt: number;
    readonly durationMs: number;
  } | null;
}

/** A node, a witness or a replica. */
export interface Member {
  readonly name: string;
  readonly role: 'master' | 'standby' | 'witness' | 'replica';
  readonly level: Level;
  readonly state: string;
  readonly isReachable: boolean;
  readonly address: string | null;
  readonly zone: string | null;
  /** The node from which it streams now. */
  readonly upstream: string | null;
  /** Its WAL receiver waits for a node that does not answer. The receiver notices that only after a timeout. */
  readonly isSenderSilent: boolean;
  /** It does not answer, and was master when it last reported. Another node is master now. */
  readonly isFormerMaster: boolean;
  /** sync_state in the master's pg_stat_replication. */
  readonly syncState: string | null;
  /** Null while no master answers, because there is no position to compare with. */
  readonly lagBytes: number | null;
  readonly timeline: number | null;
  readonly lsn: string | null;
  /** The node that holds this server's vote. */
  readonly voteFor: string | null;
  /** The address of its dashboard, if that is known. */
  readonly dashboard: string | null;
}

export interface Takeover {
  readonly isMasterAlive: boolean;
  readonly next: string | null;
  readonly why: string;
  readonly places: readonly {
    readonly name: string;
    readonly place: number | null;
    readonly reason: string;
  }[];
  readonly blockedBy: readonly string[];
  /** Set if it is unknown whether a failover would work. */
  readonly doubt: string | null;
  /** The steps that unblock a failover. */
  readonly wayOut: readonly string[];
  /** The longest expected time without writes. `silenceMs` is null if a silent host needs an operator. */
  readonly outage: { readonly crashMs: number; readonly silenceMs: number | null } | null;
}

export interface Warning {
  readonly text: string;
  readonly remedy: string;
}

/** The answer of /ui/history and /ui/lag. `note` says why `items` is empty, if there is more to say. */
export interface Listing<Item> {
  readonly items: readonly Item[];
  readonly note: string | null;
}

/** A change of master. */
export interface Change {
  readonly epoch: number;
  readonly at: number;
  readonly from: string | null;
  readonly to: string;
  readonly reason: string | null;
  /** The time without a master. */
  readonly downtimeMs: number | null;
  /** Where the promotion took place. */
  readonly timeline: number | null;
  readonly lsn: string | null;
  readonly steps: readonly Step[];
}

export interface Step {
  /** Since the new master's first step. Null for a step of the old master, which has another clock. */
  readonly offsetMs: number | null;
  readonly node: string;
  readonly code: string;
  readonly text: string;
}

export interface LagSample {
  readonly at: number;
  readonly node: string;
  readonly bytes: number;
}

/** The periods of the lag chart, by the value of `range` in /ui/lag. */
export const lagRanges = {
  '5 min': 300_000,
  '1 h': 3_600_000,
  '24 h': 86_400_000,
  '7 d': 604_800_000,
} as const;

export type LagRange = keyof typeof lagRanges;

/** A period is divided into this many intervals, and the chart shows the highest lag of each. */
export const lagIntervals = 300;
