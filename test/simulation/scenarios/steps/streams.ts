/** Single commits and stalled streams, by which a scenario decides which node has which WAL. */
import { passGate } from '../../model/gate.js';
import { Connection } from '../../model/network.js';
import type { WalReceiver } from '../../model/replication.js';
import type { Server } from '../../model/server.js';
import { waitForStandbys } from '../../model/sync-replication.js';
import type { Branch } from '../../model/wal.js';
import type { Stage } from '../stage.js';

export interface Commit {
  branch: Branch | null;
  lsn: number;
  acknowledged: boolean;
}

/** Writes one commit through a local client, which no partition affects. */
export function writeOnce(server: Server): Commit {
  const commit: Commit = { branch: null, lsn: 0, acknowledged: false };
  const connection = new Connection(server.around.network, server.machine, server.machine);
  server.accept(connection, 'client', 'app', (session) => {
    if (typeof session === 'string' || !server.writable) return;
    passGate(server, (isOpen) => {
      if (!isOpen || !session.alive) return;
      commit.lsn = server.append(100);
      commit.branch = server.branch;
      waitForStandbys(server, session, commit.lsn, (isAcknowledged) => {
        commit.acknowledged = isAcknowledged;
      });
    });
  });
  return commit;
}

/** Ends the sessions on the voter's side only. */
export function endSessionsOf(worker: string, server: Server): void {
  for (const session of [...server.sessions]) {
    if (session.kind !== 'worker' || session.owner !== worker) continue;
    session.connection.wasResetOnServer = true;
    server.endSession(session, 'cut', 'ended by the voter');
  }
}

/** Resets the connection of the server's WAL receiver. */
export function resetStream({ recovery }: Server): void {
  const { receiver } = recovery;
  if (receiver === null) return;
  receiver.end();
  recovery.receiverGone(receiver);
}

/**
 * The disk under a WAL receiver hangs, so received WAL waits. The standby's next receiver is not affected.
 */
export class StalledStream {
  readonly standby: string;
  readonly #receiver: WalReceiver;
  readonly #waiting: Parameters<WalReceiver['message']>[] = [];

  constructor(server: Server) {
    const { receiver } = server.recovery;
    if (receiver === null) throw new Error(`${server.name} has no WAL receiver`);
    this.standby = server.name;
    this.#receiver = receiver;
    receiver.waitsForDisk = true;
    receiver.message = (...message) => {
      receiver.lastMessageAt = server.world.now;
      this.#waiting.push(message);
    };
  }

  end(): void {
    this.#receiver.waitsForDisk = false;
    Reflect.deleteProperty(this.#receiver, 'message');
    for (const message of this.#waiting) this.#receiver.message(...message);
  }
}

/**
 * The server flushes no more WAL, and loses what it receives meanwhile. Call the returned function after a
 * crash to end that.
 */
export function stallDisk(server: Server): () => void {
  const { recovery } = server;
  recovery.received = () => undefined;
  return () => Reflect.deleteProperty(recovery, 'received');
}

/** Ends the standby's WAL receiver. Replay is paused before the end of the WAL, so no new receiver starts. */
export function stopsStreaming(stage: Stage, standby: string): void {
  const { recovery } = stage.server(standby);
  recovery.paused = true;
  stage.writeThrough('n1');
  stage.run(100);
  stage.resetStream(standby);
}

/**
 * The server gives no standby a walsender, as when max_wal_senders is reached. The returned function ends
 * that.
 */
export function takesNoStandby({ senders }: Server): () => void {
  senders.push = (...refused) => {
    for (const { connection } of refused) connection.close(1);
    return senders.length;
  };
  for (const sender of [...senders]) {
    sender.connection.close(1);
    sender.end();
  }
  return () => Reflect.deleteProperty(senders, 'push');
}

/** Replay stalls even if it is resumed, as on a slow disk. The returned function ends that. */
export function pausesReplay({ recovery }: Server): () => void {
  Object.defineProperty(recovery, 'paused', { configurable: true, get: () => true, set: () => undefined });
  return () => {
    Object.defineProperty(recovery, 'paused', { configurable: true, writable: true, value: false });
    recovery.scheduleReplay();
  };
}
