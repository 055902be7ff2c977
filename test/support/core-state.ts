/**
 * Fixtures for unit tests of the core: default settings, a cluster state, and an observation of a healthy
 * server.
 */
import type { CoreSettings, Observation, Registry } from '../../src/core/model/types.js';

export const defaultSettings: Omit<CoreSettings, 'name' | 'seed'> = {
  keepaliveTimeMs: 5000,
  keepaliveCount: 3,
  leaseTtlMs: 10_000,
  fastFailover: true,
  // A scenario's `names` are then the only list.
  autoSync: false,
  quorum: 'auto',
  priority: 100,
  startupGraceMs: 30_000,
  shutdownTimeoutMs: 30_000,
  fencingCommand: false,
  poolPauseMs: 0,
};

export const settingsOfN1: CoreSettings = { ...defaultSettings, name: 'n1', seed: 1 };

/** A cluster state with the nodes n1 and n2, and synchronous replication off. */
export function rowOf(epoch: number, master: string): Registry {
  const voters = ['n1', 'n2'].map((name, seqno) => ({
    name,
    kind: 'node' as const,
    conninfo: `host=${name}`,
    database: 'd',
    seqno,
  }));
  return {
    epoch,
    version: 9,
    promotionId: `p${epoch}`,
    promotions: [],
    systemIdentifier: '7',
    master,
    syncWish: '',
    syncMembers: [],
    syncNeeded: 0,
    syncWished: 0,
    voters,
    nodes: voters,
  };
}

/** An observation of a long-running server on timeline 2 that neither sends nor receives WAL. */
export function poll(
  of: Pick<Observation, 'inRecovery' | 'received' | 'registry'> & Partial<Observation>,
): Observation {
  return {
    systemIdentifier: '7',
    nodeName: null,
    timeline: 2,
    replayed: of.received,
    readToEnd: true,
    waitsForWal: false,
    replayHeldUp: false,
    replayPaused: false,
    walReceiver: null,
    primaryConninfo: '',
    ballot: 0,
    address: '',
    names: '',
    fenced: false,
    startedAt: 0,
    birthAgeMs: 1e9,
    priority: 100,
    replication: [],
    workers: [],
    readsArchive: false,
    retryOverride: false,
    overruled: false,
    ...of,
  };
}
