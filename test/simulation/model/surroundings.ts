/** The interfaces through which a modelled server reaches the rest of the simulation. */
import type { Registry } from '../../../src/core/model/types.js';
import type { Network } from './network.js';
import type { Pool } from './pools.js';
import type { WalSender } from './replication.js';
import type { Server } from './server.js';
import type { Branch } from './wal.js';
import type { World } from './world.js';

/** The events of a server that the checkers need. */
export interface ServerWatcher {
  flushed(server: Server): void;
  rowWritten(server: Server): void;
  /** A witness has flushed a cluster state. */
  kept(server: Server, row: Registry): void;
  acknowledged(server: Server, lsn: number, by: WalSender | null): void;
  promoted(server: Server): void;
  merged(server: Server, why: string): void;
}

/** The documented limits of the protocol. cluster.ts decides whether one of them explains a violation. */
export interface Excuses {
  /** Two nodes without a witness have neither S1 nor S2. */
  readonly noGuarantees: boolean;
  /** The master of two nodes may go on alone. */
  readonly hasTieBreak: boolean;
  /**
   * Sync is off, and neither the server's worker nor its guard could act just now (docs/internals/gaps.md).
   */
  asyncPause(server: Server): boolean;
  /**
   * The standby follows the source in its files, which now has another history, and no worker could prevent
   * that (docs/internals/gaps.md).
   */
  followsFiles(server: Server): boolean;
}

export interface Surroundings {
  readonly world: World;
  readonly network: Network;
  readonly watcher: ServerWatcher;
  readonly pool: Pool;
  serverNamed(name: string): Server | undefined;
  newBranch(tli: number, parent: Branch | null, forkLsn: number, writer: string): Branch;
  /** is_nextmaster and is_sync as last written on a branch. */
  readonly flags: Map<Branch, string>;
  /** The server accepts writes from now on. */
  becameWritable(server: Server): void;
  /** The server has acknowledged a commit with synchronous_commit = local. */
  acknowledgedLocally(server: Server): void;
  /** worker_grace runs on this server, or has just ended. */
  graceRuns(server: Server, hasEnded: boolean): void;
  /** NOTIFY pgkeeper. */
  notify(server: Server): void;
}
