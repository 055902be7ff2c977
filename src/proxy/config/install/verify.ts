/** Tests by real connections what HAProxy needs of the nodes, and where its clients and those of the pool arrive. */

import { request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type pg from 'pg';
import type { Session } from '../../../cluster/connection/session.js';
import { type ClusterPoll, masterOf } from '../../../cluster/polls/cluster-poll.js';
import { loginOnMaster } from '../../../cluster/polls/master-login.js';
import { notOnStandby } from '../../../cluster/polls/on-master.js';
import { pathProblem } from '../../../cluster/polls/pool-poll.js';
import { poolSafety } from '../../../cluster/polls/pool-safety.js';
import { withKeywords } from '../../../core/formats/conninfo.js';
import { pollUntil, readUntil } from '../../../poll-until.js';
import { queryWithTimeout, withClient } from '../../../postgres/client/connect.js';
import { passwordIn, resolveKeywords } from '../../../postgres/client/connection-parameters.js';
import { examineConsole, show } from '../../../postgres/upkeep/pool-console.js';
import { refused } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import { maskedMessageOf, messageOf } from '../../../text/error-text.js';
import { refusedByFullPool } from '../../../text/proxy-advice.js';
import { type Endpoint, endpointText, type ProxyNode } from '../../files/haproxy-cfg.js';
import { hasLoaded, type ShownSetting } from '../../files/pool-reload.js';

export interface MasterLogin {
  readonly name: string;
  /** By TCP. It has the password, because a password file has none for the proxy's port. */
  readonly conninfo: string;
  /** Only this tells the master from a copy of it. */
  readonly startedAt: string;
}

const answerMs = 5000;
const poolRecoveryMs = 20_000;

async function masterStartOf(client: pg.Client): Promise<string | undefined> {
  const sql =
    'select extract(epoch from pg_postmaster_start_time())::text as at where not pg_is_in_recovery()';
  return (await queryWithTimeout(client, sql, [], answerMs)).rows[0]?.at;
}

/** Logs in as HAProxy's clients will, but directly. So a later failure is the proxy's. */
export async function findMasterLogin(session: Session, cluster: ClusterPoll): Promise<MasterLogin> {
  const master = cluster.nodes.find(({ voter }) => voter.name === cluster.registry.master);
  if (master === undefined || masterOf(cluster) === null) throw notOnStandby(cluster, 'proxy-config');
  const { client, conninfo } = await loginOnMaster(session, master.voter.conninfo);
  const startedAt = await masterStartOf(client).finally(() => client.end());
  if (startedAt === undefined) throw refused('the master has just changed', ['Repeat this command.']);
  const password = passwordIn(resolveKeywords(conninfo)) ?? null;
  return { name: master.voter.name, conninfo: withKeywords(conninfo, { password }), startedAt };
}

/** The status of its answer to HAProxy's question, or why there is none. */
function askForRole({ listener: { host, port, hasTls } }: ProxyNode): Promise<number | string> {
  // As for HAProxy, the certificate may be for another name.
  const options = {
    host,
    port,
    path: '/primary?permit=1',
    method: 'HEAD',
    agent: false,
    rejectUnauthorized: false,
    signal: AbortSignal.timeout(answerMs),
  };
  return new Promise((resolve) => {
    (hasTls ? httpsRequest : httpRequest)(options, (response) => resolve(response.resume().statusCode ?? 0))
      .on('error', (error) => resolve(error.name === 'AbortError' ? 'no answer' : messageOf(error)))
      .end();
  });
}

/** A new HAProxy process knows no last master. Without an answer of the master's worker, it would keep clients waiting. */
export async function refuseUnseenMaster(nodes: readonly ProxyNode[], master: string): Promise<void> {
  for (const node of nodes.filter(({ name }) => name === master)) {
    const answer = await askForRole(node);
    if (answer !== 200)
      throw refused(
        `HAProxy would not find the master ${master}: /primary at ${endpointText(node.listener)} gives ${answer}`,
        ['See with pgkeeper status that its worker runs and has the votes. Let this host reach that port.'],
      );
  }
}

export async function listenerWarnings(nodes: readonly ProxyNode[]): Promise<readonly string[]> {
  const warnings = nodes.map(async (node) => {
    const answer = await askForRole(node);
    return typeof answer === 'number'
      ? []
      : `HAProxy cannot ask ${node.name} for its role at ${endpointText(node.listener)} (${answer}), so it would not find a master there; start its worker, or let this host reach that port`;
  });
  return (await Promise.all(warnings)).flat();
}

export async function verifyWritePort(
  master: MasterLogin,
  place: Endpoint,
  timeoutMs: number,
): Promise<void> {
  // `host` stays, because the master's certificate is for that name.
  const conninfo = withKeywords(master.conninfo, { hostaddr: place.host, port: String(place.port) });
  const problem = await withClient(
    conninfo,
    { applicationName: 'pgkeeper', connectTimeoutMs: timeoutMs },
    masterStartOf,
  ).then(
    (startedAt) => (startedAt === master.startedAt ? null : 'it leads to another server'),
    maskedMessageOf,
  );
  if (problem !== null)
    throw new Error(`clients of ${endpointText(place)} do not reach the master ${master.name}: ${problem}`);
}

/** A reload is only a signal. */
export async function awaitPoolSettings(login: string, ini: string, timeoutMs: number): Promise<void> {
  const isLoaded = async (): Promise<boolean> => hasLoaded(await show<ShownSetting>(login, 'CONFIG'), ini);
  if (await pollUntil({ everyMs: 200, timeoutMs }, isLoaded)) return;
  throw new Error(
    (await examineConsole(login, 'pgkeeper')) ?? 'PgBouncer does not have the settings of its file',
  );
}

/**
 * A pool that was broken a moment ago may still give its cached error, or wait for a worker to open it. A full pool lets no
 * test in. That says nothing against its new files, so it must not undo them.
 */
export async function verifyPool(
  login: string,
  database: string,
  master: string,
  timeoutMs: number,
): Promise<void> {
  const problem = await readUntil(
    { everyMs: 500, timeoutMs: Math.min(timeoutMs, poolRecoveryMs) },
    async () => (await examineConsole(login, 'pgkeeper')) ?? pathProblem(login, database, master),
    (found) => found === null || refusedByFullPool.test(found),
  );
  if (problem === null) return;
  if (!refusedByFullPool.test(problem)) throw new Error(problem);
  printStderr(`warning: no login through the pool was tested, because ${problem}`);
}

/** A session may have to wait in a busy pool, whose settings then are proof enough. */
export async function verifyPoolSafety(login: string, database: string): Promise<void> {
  const safety = await poolSafety(login, database);
  if (safety.kind === 'unsafe')
    throw new Error(`the pool would not keep its clients apart, because ${safety.why}`);
}
