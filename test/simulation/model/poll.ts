/** One poll of a modelled server. This is the model of src/postgres/voting/observation.ts and witness.ts. */

import type { Lsn } from '../../../src/core/formats/lsn.js';
import { parseBallotEpoch } from '../../../src/core/history/ballot.js';
import type { Observation, Registry, WorkerTrace } from '../../../src/core/model/types.js';
import { areNamesUnset, namesOf } from './configuration.js';
import type { Host } from './host.js';
import type { Server } from './server.js';
import type { Session } from './session.js';
import { endOfTimeline } from './wal.js';

const lsns = new Map<number, Lsn>();

export function toLsn(position: number): Lsn {
  let lsn = lsns.get(position);
  if (lsn === undefined) {
    if (lsns.size > 20_000) lsns.clear();
    lsn = BigInt(Math.round(position)) as Lsn;
    lsns.set(position, lsn);
  }
  return lsn;
}

/** Only a mutated poll can meet a lock. A real poll reads only cluster_state, which no migration locks. */
export function meetsLock({ server }: Session, { mistakes }: Host): boolean {
  return server.recovery.nodeInfoIsLocked && server.inRecovery && mistakes.has('looks-read-node-info');
}

export function pollServer(session: Session): Observation {
  const { server } = session;
  if (server.kind === 'node')
    return observe(session, server.row, parseBallotEpoch(session.configuration.primaryConninfo), '');
  const kept = server.kept.get(session.token);
  return observe(session, kept?.registry ?? null, kept?.ballot ?? 0, server.address);
}

function tracesOf(server: Server): readonly WorkerTrace[] {
  const traces: WorkerTrace[] = [];
  for (const { kind, owner, shownAs, idleSince, bornAt, locked, fenced, rejoining } of server.sessions) {
    if (kind !== 'worker') continue;
    const untrackedMs = locked ? 0 : server.clock.ageMs(bornAt);
    const silentMs = server.tracksActivity ? server.clock.ageMs(idleSince) : untrackedMs;
    traces.push({ name: shownAs ?? owner, silentMs, fenced, rejoining });
  }
  return traces;
}

/** The fork point as the timeline history file records it. */
function forkPointOf({ branch, end }: Server, registry: Registry | null): Lsn | undefined {
  const parent = registry?.promotions.at(-1)?.timeline;
  const position = parent === undefined || parent >= branch.tli ? null : endOfTimeline(branch, end, parent);
  return position === null ? undefined : toLsn(position);
}

function gateOf({ server: { gate }, isOfMaster, isOfStandby, couldTakeOver }: Session): Observation['gate'] {
  if (gate === null) return undefined;
  const permit = gate.knowsPermits ? gate.permit.poll(isOfMaster, isOfStandby, couldTakeOver) : undefined;
  return { state: gate.state, run: gate.run, permit };
}

/** Keeps the keys in one order, so that V8 uses one hidden class. The core reads these objects most often. */
function observe(session: Session, registry: Registry | null, ballot: number, address: string): Observation {
  const { server } = session;
  const { configuration } = session;
  const { receiver } = server.recovery;
  const streams = receiver !== null && receiver.sender !== null;
  const received = server.inRecovery
    ? server.recovery.receiverRan
      ? server.end
      : server.recovery.replayed
    : server.end;
  return {
    systemIdentifier: server.systemIdentifier,
    nodeName: server.kind === 'node' ? (server.nodeName ?? server.name) : null,
    inRecovery: server.inRecovery,
    timeline: server.branch.tli + (server.inRecovery ? server.recovery.nextFile : 0),
    received: toLsn(received),
    replayed: toLsn(server.inRecovery ? server.recovery.replayed : server.end),
    readToEnd: !server.inRecovery || server.recovery.receiverRan || server.recovery.atEnd,
    replayPaused: server.recovery.paused,
    waitsForWal: server.inRecovery && server.recovery.atEnd && server.recovery.replayed >= server.end,
    replayHeldUp: server.recovery.paused || (server.inRecovery && server.readsWalMs !== null),
    isDelayed: server.recovery.isDelayed,
    readsArchive: server.recovery.readsArchive,
    walReceiver: streams
      ? {
          status: 'streaming',
          host: receiver.host,
          port: 5432,
          lastMessageAgeMs: server.clock.ageMs(receiver.lastMessageAt),
          isIdle: !receiver.waitsForDisk,
        }
      : null,
    receiverAwaits: receiver?.looksUp ? 'lookup' : undefined,
    primaryConninfo: configuration.primaryConninfo,
    slotName: server.recovery.slotName,
    slots: server.senders.flatMap(({ slot }) => slot ?? []),
    ballot,
    address,
    names: namesOf(configuration),
    areNamesUnset:
      !server.inRecovery && (registry?.syncWished ?? 0) > 0 && areNamesUnset(server, configuration),
    fenced: configuration.fenced,
    diverged: configuration.diverged === true,
    // Only a running worker shows the mark.
    isStale: server.isStale && server.machine.shownLeaseTtlMs !== undefined,
    forkedAt: forkPointOf(server, registry),
    startedAt: Math.round(server.postmasterAt),
    birthAgeMs: server.clock.ageMs(server.bornAt),
    priority: configuration.priority,
    leaseTtlMs: server.machine.shownLeaseTtlMs,
    fencingWaitMs: server.machine.shownFencingWaitMs,
    replication: server.senders.map((sender) => ({
      name: sender.name,
      state: sender.state,
      sentLsn: toLsn(sender.sent),
      writeLsn: sender.flushed > 0 ? toLsn(sender.flushed) : null,
      flushLsn: sender.flushed > 0 ? toLsn(sender.flushed) : null,
      replayLsn: null,
      priority: sender.priority,
      pid: sender.pid,
      address: sender.address,
      slot: sender.slot,
      isIdle: true,
    })),
    workers: tracesOf(server),
    registry,
    retryOverride: configuration.shortRetry,
    overruled: server.inRecovery && server.overruled !== null && server.overruled === server.row?.version,
    gate: gateOf(session),
  };
}
