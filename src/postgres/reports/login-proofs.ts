/**
 * What each worker's trial logins have shown that the servers can prove, and which demands follow for the registered
 * conninfos (core/formats/login-demands.ts). A demand is written only if every login that it applies to has met it. Pure.
 */
import { createHash } from 'node:crypto';
import { keywordOf } from '../../core/formats/conninfo.js';
import { type Demand, demands, weakest, withDemand } from '../../core/formats/login-demands.js';
import { since } from '../../core/formats/postgres-versions.js';
import { replicaAsServer, replicasOf } from '../../core/model/replicas.js';
import type { Registry, Voter } from '../../core/model/types.js';

/** The strongest demand that a login meets, or that it has no password to lose. Null if the login has failed. */
export type Proof = Demand | 'no-password' | null;

export interface LoginProofs {
  /** Names the conninfos that were tried. */
  readonly digest: string;
  /** One character for each of `allServers`: a demand, n for no password, ? for a failure, - if not tried. */
  readonly proofs: string;
}

export function allServers(registry: Registry): readonly Voter[] {
  return [
    ...registry.nodes,
    ...replicasOf(registry).flatMap(({ name }) => replicaAsServer(registry, name) ?? []),
  ];
}

export function digestOf(registry: Registry): string {
  const logins = allServers(registry).map((one) => [one.name, one.conninfo, one.replicationHost]);
  return createHash('sha256').update(JSON.stringify(logins)).digest('hex').slice(0, 6);
}

/** `proofsOn` gives those of all logins to one server. */
export function summarizeProofs(
  registry: Registry,
  proofsOn: (server: string) => readonly Proof[],
): LoginProofs {
  const characters = allServers(registry).map(({ name }) => {
    const proofs = proofsOn(name);
    if (proofs.length === 0) return '-';
    if (proofs.includes(null)) return '?';
    return proofs.every((one) => one === 'no-password') ? 'n' : String(weakest(proofs.map(demandIn)));
  });
  return { digest: digestOf(registry), proofs: characters.join('') };
}

/** A server that needs no password asks for none. */
const demandIn = (proof: Proof | string): Demand =>
  /^\d$/.test(String(proof)) ? (Number(proof) as Demand) : demands.noPlainPassword;

export interface ServerProofs {
  readonly server: Voter;
  /** A login to or from this server has a password. */
  readonly hasPassword: boolean;
  /** The workers that have not shown that those logins work. */
  readonly awaited: readonly string[];
  /** What the logins that were shown have in common. */
  readonly met: Demand;
}

/** `reportOf` gives nothing for a worker that is away, or older than 0.10.0. */
export function serverProofs(
  registry: Registry,
  reportOf: (worker: string) => LoginProofs | undefined,
): readonly ServerProofs[] {
  const [servers, digest] = [allServers(registry), digestOf(registry)];
  const workers = servers.filter(({ kind }) => kind !== 'witness');
  const logins = workers.flatMap((from) => {
    const report = reportOf(from.name);
    const proofs = report?.digest === digest ? report.proofs : '';
    return servers.flatMap((to, i) =>
      to === from || proofs[i] === '-' ? [] : { from, to, proof: proofs[i] ?? '?' },
    );
  });
  return servers.map((server) => {
    // A standby's own demand also goes into its primary_conninfo.
    const own = logins.filter(({ from, to }) => to === server || (from === server && to.kind === 'node'));
    const shown = own.filter(({ proof }) => proof !== '?');
    return {
      server,
      hasPassword: shown.some(({ proof }) => proof !== 'n'),
      awaited: [...new Set(own.flatMap(({ from, proof }) => (proof === '?' ? from.name : [])))],
      met: weakest(shown.map(({ proof }) => demandIn(proof))),
    };
  });
}

/**
 * Binding makes TLS a condition of every login. Where the operator has left TLS optional, it is demanded only if
 * libpq has no other way to keep the password.
 */
export function protectedConninfo(conninfo: string, met: Demand, major: number): string {
  const bindsTls =
    major < since.requireAuth || /^(require|verify)/.test(keywordOf(conninfo, 'sslmode') ?? '');
  // Beside the operator's own channel_binding, this demand would pass for the next one.
  if (met === demands.scram && keywordOf(conninfo, 'channel_binding') === 'require')
    return withDemand(conninfo, demands.noPlainPassword);
  return withDemand(conninfo, bindsTls ? met : weakest([met, demands.scram]));
}
