/**
 * Ends the sessions of a lost host that keepalives do not find, because data waits for that host. It covers the server and
 * the proxies on this host. Each of them allows a client as much silence as its own keepalives do.
 */
import { readFile } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import type pg from 'pg';
import { addressOf } from '../../core/detection/suspicion.js';
import type { Next, WithSession } from '../../jobs/scheduler.js';
import type { Logger } from '../../logging.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { fetchPoolPassword, isOwnPool, withPoolPassword } from '../../postgres/upkeep/pool-login.js';
import type { LocalServer } from '../../process/own-server.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { installedProxyFolder } from '../../process/systemd/proxy-units.js';
import { isLostPeer, type UnansweredSocket, UnansweredSockets } from '../../process/unanswered-sockets.js';
import { resolveAddresses } from '../../settings/hba/known-logins.js';
import { type Keepalives, unansweredLimitMs } from '../../settings/keepalives.js';
import type { Settings } from '../../settings/settings.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { askHaproxy } from '../files/haproxy-control.js';
import { dropLostHaproxyClients, dropLostPoolClients } from '../files/lost-clients.js';
import { workerFiles } from '../files/managed.js';
import { passwordInUserlist } from '../files/pgbouncer-ini.js';

export const lostClientsEveryMs = 4000;

/** Over a Unix socket, `setting` shows 0 for these. */
const numberSql = (name: string): string => `(select reset_val::int from pg_settings where name = '${name}')`;

/** An operator's tcp_user_timeout, also 0, decides alone. */
const keepalivesSql = `select ${numberSql('tcp_keepalives_idle')} as "idleSeconds",
  ${numberSql('tcp_keepalives_interval')} as "intervalSeconds", ${numberSql('tcp_keepalives_count')} as count
  from pg_settings where name = 'tcp_user_timeout' and source = 'default'`;

/** A vote must outlast its lease, and WAL senders have a timeout of their own. A role or a database may have its own TCP settings. */
const sessionsSql = `select pid, host(client_addr) as host, client_port as port from pg_stat_activity a
  where client_port = any($1::int[]) and backend_type = 'client backend' and application_name !~ '^pgk'
    and not exists (select from pg_db_role_setting s, unnest(s.setconfig) line
      where s.setrole in (0, a.usesysid) and s.setdatabase in (0, a.datid) and line ~ '^tcp_')`;

export interface LostClientsOptions {
  readonly settings: () => Pick<Settings, 'pgbouncer' | 'ownConninfo'>;
  readonly server: Pick<LocalServer, 'nodes'>;
  readonly managesHaproxy: () => boolean;
  readonly logger: Pick<Logger, 'info' | 'debug'>;
}

export class LostClients {
  readonly #options: LostClientsOptions;
  readonly #sockets = new UnansweredSockets();

  constructor(options: LostClientsOptions) {
    this.#options = options;
  }

  async run(withSession: WithSession): Promise<Next> {
    const { settings, server, managesHaproxy, logger } = this.#options;
    const sockets = await this.#sockets.poll();
    if (sockets.length === 0) return this.#sockets.hasSuspects ? 'busy' : 'idle';
    const results = await Promise.allSettled([
      withSession((client) => endServerSessions(client, sockets)),
      ...settings()
        .pgbouncer.filter(isOwnPool)
        .map((conninfo) => this.#dropInPool(conninfo, sockets)),
      managesHaproxy()
        ? readFile(workerFiles.haproxy, 'utf8').then((cfg) =>
            dropLostHaproxyClients(
              askHaproxy,
              cfg,
              server.nodes().map(({ conninfo }) => conninfo),
              sockets,
            ),
          )
        : [],
    ]);
    // The pool's checks report a proxy that does not answer.
    for (const one of results)
      if (one.status === 'rejected')
        logger.debug(`could not look for lost clients: ${maskedMessageOf(one.reason)}`);
    const hosts = results.flatMap((one) => (one.status === 'fulfilled' && one.value) || []);
    if (hosts.length > 0)
      logger.info(`ended sessions whose host no longer answers: ${[...new Set(hosts)].join(', ')}`);
    return 'busy';
  }

  async #dropInPool(conninfo: string, sockets: readonly UnansweredSocket[]): Promise<readonly string[]> {
    const address = addressOf(conninfo);
    const ofPool = sockets.filter(({ port }) => port === address?.port);
    if (address === null || ofPool.length === 0) return [];
    const own = Object.values(networkInterfaces()).flatMap((list = []) => list.map((one) => one.address));
    if (!(await resolveAddresses(address.host)).some((one) => one !== null && own.includes(one))) return [];
    const password = await fetchPoolPassword(this.#options.settings().ownConninfo).catch(() => null);
    return dropLostPoolClients(withPoolPassword(conninfo, password ?? installedPoolPassword()), ofPool);
  }
}

/** The pool also serves clients while this host's server is down. */
const installedPoolPassword = (): string | null =>
  passwordInUserlist(readFileOrEmpty(join(installedProxyFolder(), 'userlist.txt')));

/** The server names the process, and a worker that root has started may signal root's too. */
const isOfUser = (pid: number): boolean =>
  new RegExp(`^Uid:\\s+${process.geteuid?.()}\\s`, 'm').test(readFileOrEmpty(`/proc/${pid}/status`));

async function endServerSessions(
  client: pg.Client,
  sockets: readonly UnansweredSocket[],
): Promise<readonly string[]> {
  const [keepalives] = await queryRows<Keepalives>(client, keepalivesSql);
  if (keepalives === undefined) return [];
  const ports = sockets.map(({ peerPort }) => peerPort);
  const sessions = await queryRows<{ pid: number; host: string; port: number }>(client, sessionsSql, [ports]);
  const lost = sessions.filter((session) => isLostPeer(sockets, session, unansweredLimitMs(keepalives)));
  // pg_terminate_backend sends the same signal, but does not let the workers' role end a superuser's session.
  for (const { pid } of lost) if (process.getuid?.() !== 0 || isOfUser(pid)) process.kill(pid, 'SIGTERM');
  return lost.map(({ host }) => host);
}
