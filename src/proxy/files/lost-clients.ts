/**
 * Makes a proxy on this host drop the clients that do not acknowledge its data. The server cannot see that such a client is
 * lost, because the proxy answers in its place. Each function returns the hosts of the dropped clients.
 */
import { addressOf } from '../../core/detection/suspicion.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { askConsole } from '../../postgres/upkeep/pool-closure.js';
import { withConsole } from '../../postgres/upkeep/pool-console.js';
import { isLostPeer, type UnansweredSocket } from '../../process/unanswered-sockets.js';
import { resolveAddresses } from '../../settings/hba/known-logins.js';
import { unansweredLimitMs } from '../../settings/keepalives.js';
import { parseDuration } from '../../text/duration.js';
import { parseProcesses } from './haproxy-control.js';

const answerMs = 2000;

/** A row of SHOW CLIENTS. PgBouncer 1.24 has added `id`, together with KILL_CLIENT. */
interface PoolClient {
  readonly id?: string;
  readonly addr: string;
  readonly port: number;
}

/** `login` is the console's conninfo with its password. */
export function dropLostPoolClients(
  login: string,
  sockets: readonly UnansweredSocket[],
): Promise<readonly string[]> {
  return withConsole(login, 'pgkeeper', async (client) => {
    const settings = await askConsole<{ key: string; value: string }>(client, 'SHOW CONFIG');
    const numberOf = (name: string): number => Number(settings.find(({ key }) => key === name)?.value);
    if (numberOf('tcp_keepalive') === 0 || numberOf('tcp_user_timeout') > 0) return [];
    const limitMs = unansweredLimitMs({
      idleSeconds: numberOf('tcp_keepidle'),
      intervalSeconds: numberOf('tcp_keepintvl'),
      count: numberOf('tcp_keepcnt'),
    });
    const lost = (await askConsole<PoolClient>(client, 'SHOW CLIENTS')).filter(
      ({ id, addr, port }) => id !== undefined && isLostPeer(sockets, { host: addr, port }, limitMs),
    );
    for (const { id } of lost) await askConsole(client, `KILL_CLIENT ${id}`);
    return lost.map(({ addr }) => addr);
  });
}

/**
 * `cfg` is the text of haproxy.cfg, in which the operator's lines come last. `ask` talks to the master process. `servers`
 * are the conninfos of the nodes.
 */
export async function dropLostHaproxyClients(
  ask: (command: string) => Promise<string>,
  cfg: string,
  servers: readonly string[],
  sockets: readonly UnansweredSocket[],
): Promise<readonly string[]> {
  const wordOf = (name: string): string =>
    [...cfg.matchAll(new RegExp(`^ +clitcpka-${name} +(\\S+)`, 'gm'))].at(-1)?.[1] ?? '';
  const secondsOf = (name: string): number => {
    const duration = parseDuration(
      wordOf(name)
        .replace(/(\d)m$/, '$1min')
        .replace(/\d$/, '$&s'),
    );
    return duration.kind === 'problem' ? 0 : duration.ms / 1000;
  };
  const limitMs = unansweredLimitMs({
    idleSeconds: secondsOf('idle'),
    intervalSeconds: secondsOf('intvl'),
    count: /^ +no option clitcpka/m.test(cfg) ? 0 : Number(wordOf('cnt')),
  });
  if (sockets.every(({ unansweredMs }) => unansweredMs < limitMs)) return [];
  const { current, former } = parseProcesses(await ask('show proc'));
  const lost: LostSession[] = [];
  for (const pid of [...current, ...former]) {
    const sessions = (await ask(`@!${pid} show sess`)).matchAll(/^(0x[\da-f]+): \S+ src=(\S+):(\d+) /gm);
    for (const [, id, host = '', port] of sessions) {
      if (!isLostPeer(sockets, { host, port: Number(port) }, limitMs)) continue;
      const details = await ask(`@!${pid} show sess ${id}`);
      // Its side towards the server is closed already, so that port may belong to another session by now.
      if (/\bstate=(CLO|DIS)\b/.test(details)) continue;
      const addressOn = (line: string): string =>
        new RegExp(`^ +${line}=.* addr=(\\S+)`, 'm').exec(details)?.[1] ?? '';
      lost.push({
        host,
        shutdown: `@!${pid} shutdown session ${id}`,
        source: addressOn('backend'),
        server: addressOn('server'),
      });
    }
  }
  if (lost.length > 0) await Promise.allSettled(servers.map((conninfo) => endOnServer(conninfo, lost)));
  for (const { shutdown } of lost) await ask(shutdown);
  return lost.map(({ host }) => host);
}

interface LostSession {
  readonly host: string;
  /** The command that ends it. */
  readonly shutdown: string;
  /** The two ends of its connection to the server, as ADDRESS:PORT. */
  readonly source: string;
  readonly server: string;
}

/** PostgreSQL refuses to end a superuser's session for any other role. */
const endSql = `select pg_terminate_backend(pid) from pg_stat_activity a
  where host(client_addr) || ':' || client_port = any($1) and application_name !~ '^pgk'
    and (current_setting('is_superuser')::boolean or usesysid in (select oid from pg_roles where not rolsuper))`;

/** HAProxy 3.0 keeps the server's connection of a session that it has ended, as long as it has data for the client. */
async function endOnServer(conninfo: string, lost: readonly LostSession[]): Promise<void> {
  const address = addressOf(conninfo);
  if (address === null) return;
  const places = (await resolveAddresses(address.host)).map((host) => `${host}:${address.port}`);
  const sources = lost.filter(({ server }) => places.includes(server)).map(({ source }) => source);
  if (sources.length === 0) return;
  await withClient(conninfo, { applicationName: 'pgkeeper pools', connectTimeoutMs: answerMs }, (client) =>
    queryWithTimeout(client, endSql, [sources], answerMs),
  );
}
