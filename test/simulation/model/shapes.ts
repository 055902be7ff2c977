/**
 * Gives cluster states, voters and settings one V8 hidden class each, for speed. The core reads every node
 * many times in each step. Objects built by spreading would have over a hundred classes, which makes each
 * property access a search. Unset keys are present as undefined, which is safe because no code lists the
 * keys.
 */
import type { CoreSettings, Registry, Voter } from '../../../src/core/model/types.js';

type AllKeys = { readonly [key in keyof Required<Voter>]: Voter[key] | undefined };

function shapedVoter(voter: Voter): Voter {
  const shaped: AllKeys = {
    name: voter.name,
    kind: voter.kind,
    conninfo: voter.conninfo,
    database: voter.database,
    seqno: voter.seqno,
    replicationHost: voter.replicationHost,
    formerReplicationHost: voter.formerReplicationHost,
    identity: voter.identity,
    zone: voter.zone,
    maintenance: voter.maintenance,
    priority: voter.priority,
    pause: voter.pause,
    request: voter.request,
    replicas: voter.replicas,
  };
  return shaped as Voter;
}

/** A cache that keeps an unchanged list the same object, because the core detects changes by identity. */
const shapedLists = new WeakMap<readonly Voter[], readonly Voter[]>();

function shapedList(list: readonly Voter[]): readonly Voter[] {
  let shaped = shapedLists.get(list);
  if (shaped === undefined) {
    shaped = list.map(shapedVoter);
    shapedLists.set(list, shaped);
    shapedLists.set(shaped, shaped);
  }
  return shaped;
}

export function shapedRow(row: Registry): Registry {
  return {
    epoch: row.epoch,
    version: row.version,
    promotionId: row.promotionId,
    promotions: row.promotions,
    systemIdentifier: row.systemIdentifier,
    master: row.master,
    syncWish: row.syncWish,
    syncMembers: row.syncMembers,
    syncNeeded: row.syncNeeded,
    syncWished: row.syncWished,
    voters: shapedList(row.voters),
    nodes: shapedList(row.nodes),
  };
}

export function shapedSettings(
  settings: Omit<CoreSettings, 'name' | 'seed'>,
  name: string,
  seed: number,
): CoreSettings {
  return {
    name,
    keepaliveTimeMs: settings.keepaliveTimeMs,
    keepaliveCount: settings.keepaliveCount,
    leaseTtlMs: settings.leaseTtlMs,
    workerGraceMs: settings.workerGraceMs,
    holdTimeMs: settings.holdTimeMs,
    fastFailover: settings.fastFailover,
    autoSync: settings.autoSync,
    syncMode: settings.syncMode,
    zoneMode: settings.zoneMode,
    maxFailoverLagBytes: settings.maxFailoverLagBytes,
    quorum: settings.quorum,
    priority: settings.priority,
    startupGraceMs: settings.startupGraceMs,
    shutdownTimeoutMs: settings.shutdownTimeoutMs,
    fencingCommand: settings.fencingCommand,
    fencingWaitMs: settings.fencingWaitMs,
    poolPauseMs: settings.poolPauseMs,
    warmMs: settings.warmMs,
    seed,
  };
}
