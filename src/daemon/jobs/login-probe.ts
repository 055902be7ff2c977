/** Opens once each connection that this node would need in a failover, and collects the end dates on the way. */

import type pg from 'pg';
import { followConninfo } from '../../core/detection/following.js';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { demands } from '../../core/formats/login-demands.js';
import { replicaAsServer, replicaNamed } from '../../core/model/replicas.js';
import type { Registry, Voter } from '../../core/model/types.js';
import { type LoginMethod, UnsupportedMethodError } from '../../postgres/client/authentication.js';
import {
  loginMethodOf,
  type OpenOptions,
  queryWithTimeout,
  withClient,
} from '../../postgres/client/connect.js';
import {
  passwordIn,
  resolveKeywords,
  withCredentialsOf,
} from '../../postgres/client/connection-parameters.js';
import {
  type EndDate,
  passwordEndDates,
  tlsEndDates,
  verificationEndDates,
} from '../../postgres/client/end-dates.js';
import { ConninfoError, classifyFailure, type Failure } from '../../postgres/client/failure.js';
import { probeConninfo } from '../../postgres/client/receiver-probe.js';
import { type LoginProofs, type Proof, summarizeProofs } from '../../postgres/reports/login-proofs.js';
import {
  type LoginFailure,
  readWorkerReport,
  type WorkerReport,
} from '../../postgres/reports/worker-report.js';

export type Login = Pick<LoginFailure, 'server' | 'login'>;

export interface Attempt extends Login {
  /** Null if the login has worked. */
  readonly failure: Failure | null;
  readonly endDates: readonly EndDate[];
  readonly proof: Proof;
}

export interface LoginProbePlan {
  readonly registry: Registry;
  readonly nodeName: string;
  readonly ownConninfo: string;
  /** The home of the server's user, if this process runs as another user. */
  readonly home: string | undefined;
  /** The WAL receiver takes credentials from the postmaster's environment too. */
  readonly serverEnvironment: Readonly<Record<string, string>>;
  /** If not null, only the logins to these servers are tried. */
  readonly only: ReadonlySet<string> | null;
}

const timeoutMs = 10_000;
const options = {
  applicationName: 'pgkeeper trial',
  connectTimeoutMs: timeoutMs,
  whenFull: 'fail',
} as const;

/** The servers that a node or replica may have to log in to, itself included. */
export function serversFor(registry: Registry, name: string): readonly Voter[] {
  const replica = replicaNamed(registry, name);
  if (replica === undefined) return registry.nodes;
  const replicas = [name, replica.upstream ?? ''].flatMap((one) => replicaAsServer(registry, one) ?? []);
  return [...registry.nodes.filter(({ kind }) => kind === 'node'), ...replicas];
}

export class LoginProbe {
  /** The primary_conninfo of each server. It is kept for the time in which the worker's login fails there. */
  readonly #upstreams = new Map<string, string>();

  /** The report of each other node's worker, if the last login there has worked. */
  readonly reports = new Map<string, WorkerReport>();

  /** Of the last run that has tried all servers. */
  proofs: LoginProofs | undefined;

  /** Never rejects. */
  async run(plan: LoginProbePlan): Promise<readonly Attempt[]> {
    const { registry, nodeName, ownConninfo, only } = plan;
    const servers = serversFor(registry, nodeName);
    const self = servers.find(({ name }) => name === nodeName);
    if (self === undefined) return [];
    const local = await attempt({ server: nodeName, login: 'local' }, ownConninfo, async (client) => {
      await this.#readUpstream(client, nodeName);
      const roles = [self.conninfo, this.#upstreams.get(nodeName) ?? ''].flatMap(
        (conninfo) => keywordOf(conninfo, 'user') ?? [],
      );
      return [
        ...(await passwordEndDates(client, roles)),
        ...(await verificationEndDates(client, self.conninfo)),
      ];
    });
    const proofs = new Map<string, readonly Proof[]>();
    const attemptsOn = async (target: Voter): Promise<readonly Attempt[]> => {
      const { name: server, kind, conninfo } = target;
      let report: WorkerReport | undefined;
      const worker = await attempt({ server, login: 'worker' }, conninfo, async (client) => {
        if (kind === 'node') await this.#readUpstream(client, server);
        if (kind === 'node' && target !== self) report = await readWorkerReport(client);
        const passwords = kind === 'witness' ? await passwordEndDates(client, []) : [];
        return passwords.map((one) => ({ ...one, subject: `${one.subject} on ${server}` }));
      });
      if (report === undefined) this.reports.delete(server);
      else this.reports.set(server, report);
      if (kind === 'witness' || target === self) {
        proofs.set(server, [worker.proof]);
        return [worker];
      }
      const replication = await this.#replicate(self, target, plan);
      const isTried = replication !== null && typeof replication === 'object';
      proofs.set(server, [worker.proof, isTried ? replication.proof : replication]);
      return isTried ? [worker, replication] : [worker];
    };
    const remote = await Promise.all(servers.filter(({ name }) => only?.has(name) ?? true).map(attemptsOn));
    if (only === null) this.proofs = summarizeProofs(registry, (server) => proofs.get(server) ?? []);
    return [local, ...remote.flat()];
  }

  async #readUpstream(client: pg.Client, server: string): Promise<void> {
    const { rows } = await queryWithTimeout(client, 'show primary_conninfo', [], timeoutMs);
    this.#upstreams.set(server, (rows[0] as { readonly primary_conninfo: string }).primary_conninfo);
  }

  /**
   * Uses the conninfo that an election would write. The session asks for no WAL, so no commit counts it. Returns only a
   * proof if the result says nothing about the WAL receiver's login.
   */
  async #replicate(
    self: Voter,
    target: Voter,
    { home, serverEnvironment }: LoginProbePlan,
  ): Promise<Attempt | Proof> {
    const [ours, theirs] = [self, target].map(({ name }) => this.#upstreams.get(name));
    if (ours === undefined || (ours === '' && theirs === undefined)) return null;
    try {
      const written = withCredentialsOf(serverEnvironment, followConninfo(self, ours, target, '', theirs));
      const conninfo = probeConninfo(withKeywords(written, { fallback_application_name: null }), home);
      const found = await attempt({ server: target.name, login: 'replication' }, conninfo);
      // A full server has not rejected the login, and this node may have one of its WAL senders already.
      return found.failure?.message.includes('max_wal_senders') ? null : found;
    } catch (error) {
      // The server's libpq may accept a conninfo or an authentication method that pgkeeper cannot use.
      if (error instanceof UnsupportedMethodError) return demands.noPlainPassword;
      if (error instanceof ConninfoError) return demands.nothing;
      return {
        server: target.name,
        login: 'replication',
        failure: classifyFailure(error),
        endDates: [],
        proof: null,
      };
    }
  }
}

async function attempt(
  login: Login,
  conninfo: string,
  read: (client: pg.Client) => Promise<readonly EndDate[]> = async () => [],
): Promise<Attempt> {
  const how = login.login === 'replication' ? ({ replication: true, ownPasswordOnly: true } as const) : {};
  try {
    const { endDates, method } = await withClient(conninfo, { ...options, ...how }, async (client) => ({
      method: loginMethodOf(client),
      endDates: [
        ...(await tlsEndDates(client, conninfo, login.server).catch(() => [])),
        ...(await read(client).catch(() => [])),
      ],
    }));
    const proof = login.login === 'local' ? null : await proofOf(conninfo, method, { ...options, ...how });
    return { ...login, failure: null, endDates, proof };
  } catch (error) {
    if (error instanceof UnsupportedMethodError && login.login === 'replication') throw error;
    return { ...login, failure: classifyFailure(error), endDates: [], proof: null };
  }
}

/** The strongest demand that a login meets, after it has worked by `login`. */
async function proofOf(conninfo: string, login: LoginMethod | null, how: OpenOptions): Promise<Proof> {
  const keywords = resolveKeywords(conninfo, how.ownPasswordOnly === true ? ['PGPASSWORD'] : []);
  if (login?.method === 'none') {
    const password = passwordIn(keywords, how.replication === true ? 'replication' : undefined);
    return password === undefined ? 'no-password' : demands.noPlainPassword;
  }
  if (login?.method !== 'scram-sha-256') return demands.nothing;
  const binding = keywords.get('channel_binding');
  if (!login.offersBinding || binding === 'disable') return demands.scram;
  if (binding === 'require' || keywords.has('require_auth')) return demands.binding;
  // The server offers binding also with a certificate that it cannot bind.
  const bound = withKeywords(conninfo, { channel_binding: 'require' });
  return withClient(bound, { ...how, isLoginOnly: true }, async () => demands.binding).catch(() => null);
}
