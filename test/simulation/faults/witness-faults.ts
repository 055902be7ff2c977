/**
 * Faults of witnesses: they stop, lose power, hang or are replaced. These do nothing in a cluster without
 * one.
 */
import type { Cluster } from '../model/cluster.js';
import type { KeptRow, Server } from '../model/server.js';
import type { Branch } from '../model/wal.js';
import type { Fault } from './fault-plan.js';
import type { Effect } from './network-faults.js';

function witnessOf(cluster: Cluster, fault: Fault): Server | undefined {
  return cluster.witnesses[Math.floor(fault.choice * cluster.witnesses.length)];
}

/** Starts a witness again. It is an ordinary server that no worker manages. */
export function startWitness(server: Server): void {
  server.machine.powered = true;
  server.around.network.retransmit();
  server.start();
}

/** The registered witness, as it was when another server replaced it. */
interface Original {
  readonly address: string;
  readonly branch: Branch;
  readonly kept: readonly (readonly [string, KeptRow])[];
}

const originals = new WeakMap<Server, Original>();

function originalOf({ address, branch, kept }: Server): Original {
  return { address, branch, kept: [...kept] };
}

/** The witness is registered anew, so the server that it replaced is gone for good. */
export function forgetOriginal(server: Server): void {
  originals.delete(server);
}

/**
 * An operator brings back the original witness with its disk, because there is no master to register the
 * replacement. Returns false if the witness was never replaced.
 */
export function bringBack(server: Server): boolean {
  const original = originals.get(server);
  if (original === undefined) return false;
  originals.delete(server);
  server.crash('the original witness is restored');
  server.address = original.address;
  server.branch = original.branch;
  server.kept.clear();
  for (const [token, row] of original.kept) server.kept.set(token, row);
  startWitness(server);
  return true;
}

export const witnessEffects = {
  'witness-crash': (cluster, _host, fault) => {
    const server = witnessOf(cluster, fault);
    server?.crash('fault');
    return server === undefined ? null : () => startWitness(server);
  },
  'witness-restart': (_cluster, _host, fault) => {
    const server = witnessOf(_cluster, fault);
    server?.stop(() => server.around.world.after(20 + 3000 * fault.choice, () => startWitness(server)));
    return null;
  },
  'witness-power': (cluster, _host, fault) => {
    const server = witnessOf(cluster, fault);
    if (server === undefined || !server.machine.powered) return null;
    server.loseUpstream();
    server.crash('power');
    server.machine.powered = false;
    return () => startWitness(server);
  },
  'witness-freeze': (cluster, _host, fault) => {
    const server = witnessOf(cluster, fault);
    server?.freeze();
    return () => server?.thaw();
  },
  /**
   * The witness's standby was promoted, or a snapshot was restored. Another server now has the same name,
   * with or without the stored state.
   */
  'witness-replaced': (cluster, _host, fault) => {
    const server = witnessOf(cluster, fault);
    if (server === undefined || server.life !== 'up') return null;
    server.crash('replaced');
    originals.set(server, originals.get(server) ?? originalOf(server));
    if (fault.choice * 10 - Math.floor(fault.choice * 10) < 0.5) server.address = `${server.address}'`;
    else server.branch = cluster.newBranch(server.branch.tli + 1, server.branch, server.end, server.name);
    if (fault.forMs > 3000) server.kept.clear();
    startWitness(server);
    return null;
  },
} satisfies Record<string, Effect>;
