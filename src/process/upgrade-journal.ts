/**
 * The file in the data directory that records how far a major upgrade has come on this host. A worker that starts
 * continues from there. Only the server's user may read it, because it has the key of the channel and the conninfos.
 */
import { join } from 'node:path';
import type { UpgradePlan } from '../postgres/registry/upgrade.js';
import { removeEntryAsync, replaceFileAsync } from './files/durable-async.js';
import { readFileOrEmpty } from './read-file-or-empty.js';

export interface Member {
  readonly name: string;
  readonly conninfo: string;
  /** The conninfo for streaming and copying from it. */
  readonly source: string;
  readonly isReplica: boolean;
}

/** What all hosts know. The master's worker fixes it before any server stops. */
export interface Upgrade {
  readonly id: string;
  readonly plan: UpgradePlan;
  /** The pre-shared key of the channel, in hexadecimal. */
  readonly key: string;
  readonly master: string;
  /** All nodes and replicas, also the master. */
  readonly members: readonly Member[];
  readonly epoch: number;
  /** The database of the registry. */
  readonly database: string;
  /** The role that initdb has made. */
  readonly superuser: string;
  readonly fromMajor: number;
  readonly toMajor: number;
  readonly oldIdentifier: string;
  readonly newIdentifier: string;
}

/**
 * Master: announced, upgrading, committed, adopted, swapped, finishing. Before committed it may become aborted.
 * Standby: following, preparing, prepared, committed, swapped, finishing. Before committed it may become restoring,
 * and then aborted.
 *
 * A standby in `prepared` has promised not to start its old server, unless it learns that the master has aborted.
 * The master writes `committed` only when every node has promised that. Its new server starts only afterwards.
 */
export type Phase =
  | 'announced'
  | 'following'
  | 'upgrading'
  | 'preparing'
  | 'prepared'
  | 'restoring'
  | 'committed'
  | 'adopted'
  | 'swapped'
  | 'finishing'
  | 'aborted';

/** Where the master's server listens. The channel takes its place while it is down. */
export interface Listening {
  readonly addresses: readonly string[];
  /** The folders of its sockets. */
  readonly sockets: readonly string[];
  readonly port: number;
}

export interface Journal {
  readonly node: string;
  readonly upgrade: Upgrade;
  readonly phase: Phase;
  /** Master: the upgrade has paused the cluster. */
  readonly endsPause?: boolean;
  readonly listening?: Listening;
  /** Master: the value of synchronous_standby_names in postgresql.auto.conf, for the next start. */
  readonly standbyNames?: string | null;
  /** Master: the servers that have linked their files. */
  readonly linked?: readonly string[];
  /** Standby: why it is copied. Null if it has linked its files. */
  readonly whyCopied?: string | null;
  /** What postgresql.auto.conf said of the archive before archiving was suspended there. */
  readonly archiveSettings?: Readonly<Record<string, string>>;
  /** Master: when the old server began to stop, in ISO 8601. */
  readonly stoppedAt?: string;
  /** What the operator must learn of this host. The worker stores it as events when the new cluster runs. */
  readonly warnings?: readonly string[];
  /** Why the upgrade was aborted. */
  readonly reason?: string;
}

export const journalName = 'pgkeeper.upgrade';
/** `pgkeeper upgrade --abort` writes the id of the upgrade into this file, if the master does not answer. */
export const abortName = 'pgkeeper.upgrade.abort';

export function parseJournal(text: string | null): Journal | null {
  return text ? (JSON.parse(text) as Journal) : null;
}

export function readJournal(dataDirectory: string): Journal | null {
  return parseJournal(readFileOrEmpty(join(dataDirectory, journalName)));
}

/** A base backup brings the journal of its source along. Only the last phase is the same on every node. */
export function journalOfNode(dataDirectory: string, node: string): Journal | null {
  const journal = readJournal(dataDirectory);
  return journal?.node === node || journal?.phase === 'finishing' ? journal : null;
}

export async function writeJournal(dataDirectory: string, journal: Journal): Promise<Journal> {
  await replaceFileAsync(join(dataDirectory, journalName), `${JSON.stringify(journal)}\n`);
  return journal;
}

export async function removeJournal(dataDirectory: string): Promise<void> {
  for (const name of [abortName, journalName]) await removeEntryAsync(join(dataDirectory, name));
}

/** In these phases the worker does only the upgrade, and takes no part in the cluster. */
export function isOutOfCluster({ phase }: Journal): boolean {
  return !['announced', 'following', 'finishing', 'aborted'].includes(phase);
}

export function isUpgrading(dataDirectory: string): boolean {
  const journal = readJournal(dataDirectory);
  return journal !== null && isOutOfCluster(journal);
}

export function isAbortedLocally(dataDirectory: string, { id }: Upgrade): boolean {
  return readFileOrEmpty(join(dataDirectory, abortName)).trim() === id;
}

export function masterOf({ members, master }: Upgrade): Member {
  return members.find(({ name }) => name === master) as Member;
}
