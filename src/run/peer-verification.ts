/**
 * --peer-ca-file: the nodes verify each other's certificates. Each node tries verified logins to all nodes, and shows its
 * success as a notice. Once every node has the notice, the master changes the registered conninfos. Its worker then
 * changes primary_conninfo, because only the holder of a standby's vote may write that.
 */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import type pg from 'pg';
import { replicationConninfo } from '../core/detection/replication-host.js';
import { keywordOf, withKeywords } from '../core/formats/conninfo.js';
import { isRunning, isStandby } from '../host/node/local-server.js';
import { parseTarget, withClient } from '../postgres/client/connect.js';
import { classifyFailure } from '../postgres/client/failure.js';
import { isWorkerSql } from '../postgres/client/worker-role.js';
import { queryRows } from '../postgres/registry/cluster-settings.js';
import { NoticeSessions } from '../postgres/reports/notice-sessions.js';
import { changeConfiguration } from '../process/configuration-change.js';
import { lastValue, readConfigurationFile } from '../process/configuration-file.js';
import { removeEntry, replaceFile } from '../process/files/durable.js';
import { type KnownNode, knownNodes } from '../process/known-nodes.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { workerLogin } from '../process/worker-login.js';
import type { Run } from './context.js';
import type { RunOptions } from './options.js';
import type { PeriodicTask } from './tasks.js';

const session = { applicationName: 'pgkeeper run', connectTimeoutMs: 3000 } as const;
/** Nodes join and restart one after another, so a missing one is reported only after this time. */
const maxWaitMs = 60_000;

/** Has the option's last value. A verification with another file is the operator's, and is never ended. */
const markIn = (dataDirectory: string): string => join(dataDirectory, 'pgkeeper.run.ca');

const verified = (conninfo: string, caFile: string): string =>
  withKeywords(conninfo, { sslmode: 'verify-full', sslrootcert: caFile });
const unverified = (conninfo: string): string => withKeywords(conninfo, { sslmode: null, sslrootcert: null });
const verifiesWith = (conninfo: string, caFile: string): boolean =>
  keywordOf(conninfo, 'sslmode') === 'verify-full' && keywordOf(conninfo, 'sslrootcert') === caFile;

const readNodes = (client: pg.Client): Promise<KnownNode[]> =>
  queryRows(client, 'select name, conninfo from pgkeeper.node_info order by seqno');

/** One statement changes all nodes. It does not wait for standbys, which may need the change to stream. */
async function writeConninfos(
  client: pg.Client,
  nodes: readonly KnownNode[],
  change: (conninfo: string) => string,
): Promise<void> {
  const before = nodes.map(({ conninfo }) => conninfo);
  await queryRows(client, 'set synchronous_commit = local');
  await queryRows(
    client,
    'update pgkeeper.node_info set conninfo = ($2::text[])[array_position($1::text[], conninfo)] where conninfo = any($1)',
    [before, before.map(change)],
  );
}

/** The file that this node has verified with, and is no longer given. Null if there is none. */
function formerCaFile({ dataDirectory, peerCaFile }: RunOptions): string | null {
  const former = readFileOrEmpty(markIn(dataDirectory));
  return former === '' || former === peerCaFile ? null : former;
}

/** This node's registered conninfo, without a verification that it is about to end. Empty if it is not registered. */
export function lastingConninfo(options: RunOptions): string {
  const conninfo =
    knownNodes(options.dataDirectory).find(({ name }) => name === options.name)?.conninfo ?? '';
  const former = formerCaFile(options);
  return former !== null && verifiesWith(conninfo, former) ? unverified(conninfo) : conninfo;
}

/** The first node that starts without the option ends the verification for all, because it may have lost the file too. */
async function endVerification({ options: { dataDirectory }, logger }: Run, former: string): Promise<void> {
  const endOn = ({ conninfo }: KnownNode): Promise<boolean> =>
    withClient(unverified(conninfo), session, async (client) => {
      if ((await queryRows(client, 'select where pg_is_in_recovery()')).length > 0) return false;
      const nodes = (await readNodes(client)).filter((node) => verifiesWith(node.conninfo, former));
      if (nodes.length === 0) return true;
      await writeConninfos(client, nodes, unverified);
      logger.info(`the nodes no longer verify each other's certificates with ${former}`);
      return true;
    }).catch(() => false);
  const known = knownNodes(dataDirectory);
  if (!known.some(({ conninfo }) => verifiesWith(conninfo, former)))
    return removeEntry(markIn(dataDirectory));
  if (!(await Promise.all(known.map(endOn))).includes(true))
    throw new Error(
      `the registry still demands ${former}, and only a master can change that; keep that file and the certificates until then`,
    );
}

/** Runs before the server starts. No worker writes primary_conninfo then. */
export async function prepareVerification(run: Run): Promise<void> {
  const [{ dataDirectory }, former] = [run.options, formerCaFile(run.options)];
  if (former === null) return;
  const file = join(dataDirectory, 'postgresql.auto.conf');
  const upstream = lastValue(readConfigurationFile(file).entries, 'primary_conninfo') ?? '';
  if (verifiesWith(upstream, former) && !isRunning(dataDirectory))
    changeConfiguration(file, { primary_conninfo: unverified(upstream) });
  // The duty tries again, and reports a failure.
  await endVerification(run, former).catch(() => undefined);
}

/** A failure that passes by itself while nodes start. */
class NotYet extends Error {}

const replicationHostsSql = `select n.* from pgkeeper.cluster_state c,
  jsonb_to_recordset(c.nodes) n (name text, conninfo text, "replicationHost" text) where "replicationHost" is not null`;

/** Logs in as the worker, as a standby, and through the local server's libpq. Throws unless all of that works. */
async function proveLogins(local: pg.Client, nodes: readonly KnownNode[], caFile: string): Promise<void> {
  const logIn = (conninfo: string, how: { readonly replication?: true } = {}): Promise<void> =>
    withClient(conninfo, { ...session, ...how }, async () => undefined);
  const lacking: string[] = [];
  const hosts = await queryRows<KnownNode & { replicationHost: string }>(local, replicationHostsSql);
  for (const node of [...nodes, ...hosts.map((one) => ({ ...one, conninfo: replicationConninfo(one) }))]) {
    const conninfo = verified(node.conninfo, caFile);
    const failure = await logIn(conninfo)
      .then(() => logIn(conninfo, { replication: true }))
      .then(() => null, classifyFailure);
    if (failure === null) {
      const sql = `select pgkeeper.ask($1, 'select 1::text', 2000) ->> 'failure' as failure`;
      const [answer] = await queryRows<{ failure: string | null }>(local, sql, [conninfo]);
      if (answer?.failure !== null)
        throw new Error(`this server cannot log in to ${node.name}: ${answer?.failure}`);
      continue;
    }
    const text = `a verified login to ${node.name} fails: ${failure.message}`;
    if (failure.kind !== 'tls') throw failure.kind === 'local' ? new Error(text) : new NotYet(text);
    await logIn(withKeywords(conninfo, { sslmode: 'verify-ca' })).catch(() =>
      Promise.reject(new Error(text)),
    );
    lacking.push(parseTarget(conninfo).calledHost);
  }
  if (lacking.length > 0)
    throw new Error(`the certificate lacks the host names ${[...new Set(lacking)].join(', ')}`);
}

async function refuseMissingProofs(nodes: readonly KnownNode[], notice: string): Promise<void> {
  const sql = `select from pg_stat_activity a where a.application_name = $1 and ${isWorkerSql}`;
  const found = await Promise.all(
    nodes.map(({ conninfo }) =>
      withClient(conninfo, session, (client) => queryRows(client, sql, [notice])).catch(() => []),
    ),
  );
  const missing = nodes.filter((_, i) => found[i]?.length === 0).map(({ name }) => name);
  if (missing.length > 0) throw new NotYet(`no verified logins are proven from ${missing.join(', ')}`);
}

export function verificationTask(run: Run, ended: AbortSignal): PeriodicTask {
  const { dataDirectory, peerCaFile, peers } = run.options;
  const proof = new NoticeSessions(() => [workerLogin(dataDirectory)]);
  ended.addEventListener('abort', () => void proof.show(null));
  const startedAt = performance.now();
  const begin = async (local: pg.Client, caFile: string): Promise<void> => {
    const nodes = await readNodes(local);
    if (nodes.every(({ conninfo }) => verifiesWith(conninfo, caFile))) return;
    if (nodes.length < peers.length) throw new NotYet('not every node of --peers has joined');
    if ((await queryRows(local, 'select from pgkeeper.replica_info')).length > 0)
      throw new Error(
        'the cluster has replicas, whose logins cannot be proven; change the conninfos by hand (docs/tls.md)',
      );
    await proveLogins(local, nodes, caFile).catch((error: unknown) =>
      proof.show(null).then(() => Promise.reject(error)),
    );
    const digest = createHash('sha256')
      .update(JSON.stringify([nodes, caFile]))
      .digest('hex');
    const notice = `pgkeeper verified ${digest.slice(0, 16)}`;
    await proof.show(ended.aborted ? null : notice);
    if (isStandby(dataDirectory)) return;
    await refuseMissingProofs(nodes, notice);
    await writeConninfos(local, nodes, (conninfo) => verified(conninfo, caFile));
    run.logger.info(`the nodes now verify each other's certificates with ${caFile}`);
  };
  return {
    topic: 'verification',
    fix: 'give every node the same --peer-ca-file, and a certificate of that CA with its host name; no conninfo was changed',
    retryMs: 10_000,
    perform: async () => {
      const former = formerCaFile(run.options);
      if (former !== null) return endVerification(run, former);
      if (peerCaFile === undefined || !isRunning(dataDirectory)) return;
      if (readFileOrEmpty(markIn(dataDirectory)) !== peerCaFile)
        replaceFile(markIn(dataDirectory), peerCaFile);
      if (knownNodes(dataDirectory).every(({ conninfo }) => verifiesWith(conninfo, peerCaFile)))
        return proof.show(null);
      await withClient(workerLogin(dataDirectory), session, (local) => begin(local, peerCaFile)).catch(
        (error: unknown) => {
          if (!(error instanceof NotYet) || performance.now() > startedAt + maxWaitMs) throw error;
        },
      );
    },
  };
}
