/** `pgkeeper run-pool`: one PgBouncer in the foreground, which follows its password file and its certificate. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { withKeywords } from '../../core/formats/conninfo.js';
import { poolConsole } from '../../postgres/upkeep/pool-login.js';
import { openFileLimitOf } from '../../process/open-files.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { isWildcard } from '../../process/tcp-sockets.js';
import {
  formatUserlist,
  oldestPgBouncer,
  passwordInUserlist,
  tooOldPgBouncer,
} from '../../proxy/files/pgbouncer-ini.js';
import { openFilesFor } from '../../proxy/files/pool-limits.js';
import { iniSettings } from '../../proxy/files/pool-reload.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { lastingPasswordInFile } from '../../terminal/given-password.js';
import { messageOf } from '../../text/error-text.js';
import { markWhileClosed } from './closed-mark.js';
import { ClusterTls } from './cluster-tls.js';
import { dropLostClients } from './lost-clients.js';
import { formatIni, listenerOf, type PoolFlags, userlistIn } from './pool-options.js';
import { closeWhilePasswordIsWrong } from './wrong-password.js';

const watchMs = 2000;
/** The time for open transactions at a stop. It is below Docker's 10 s. */
const drainMs = 5000;

/** Debian has PgBouncer in /usr/sbin. */
const env = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin` };

function requirePgBouncer(): void {
  const { error, stdout } = spawnSync('pgbouncer', ['--version'], { encoding: 'utf8', env });
  const found = error === undefined ? tooOldPgBouncer(stdout) : 'none';
  if (found !== null)
    throw refused(`the pool needs PgBouncer ${oldestPgBouncer} or newer, and this system has ${found}`, [
      'Build the image on a base of Debian 13 or later. The ports for writes and reads work without the pool.',
    ]);
}

/**
 * Node.js raises its own limit of open files as far as it can, and PgBouncer inherits that. If it is still too low, the
 * surplus clients get an error. They would otherwise make all clients hang, and a refusal to start would serve none.
 * Returns lines for pgbouncer.ini.
 */
function limitOfOpenFiles(ini: string): string {
  const settings = iniSettings(ini);
  const needed = openFilesFor(settings);
  const limit = openFileLimitOf(process.pid)?.soft ?? needed;
  if (limit >= needed) return '';
  const clients = Number(settings.get('max_client_conn')) - (needed - limit);
  const fact = `PgBouncer needs ${needed} open files for its clients and sessions, but may open only ${limit}`;
  const fix = "Raise the container's limit nofile (ulimit -n).";
  if (!(clients > 0)) throw refused(fact, [fix]);
  console.error(`pgkeeper: ${fact}, so the pool takes only ${clients} clients. ${fix}`);
  return `max_client_conn = ${clients}\n`;
}

export async function runPool(flags: PoolFlags): Promise<ExitCode> {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-pool-'));
  const ended = new AbortController();
  try {
    const ini = join(folder, 'pgbouncer.ini');
    const moreLines = limitOfOpenFiles(formatIni(flags, folder));
    const cluster = new ClusterTls(flags, folder);
    requirePgBouncer();
    if (process.getuid?.() === 0)
      throw refused('PgBouncer does not run as root; start the pool as another user');
    await cluster.update();
    void cluster.follow(ended.signal);
    const password = (): string => passwordInUserlist(readFileOrEmpty(userlistIn(folder))) ?? '';
    const { host, port } = listenerOf(flags);
    const conninfo = poolConsole({ host: host === '*' || isWildcard(host) ? '127.0.0.1' : host, port });
    const login = (): string => withKeywords(conninfo, { dbname: 'pgbouncer', password: password() });
    void closeWhilePasswordIsWrong(withKeywords(conninfo, { dbname: 'pgbouncer' }), password, ended.signal);
    void dropLostClients(port, login, ended.signal);
    markWhileClosed(port, login, ended.signal).catch((error: unknown) =>
      console.error(`pgkeeper: a readiness probe will not see when this pool is closed: ${messageOf(error)}`),
    );
    return await supervise(ini, followerOf(flags, ini, cluster, moreLines));
  } finally {
    ended.abort();
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Returns a function that writes PgBouncer's files, and says whether one of them or a file of TLS has changed. */
function followerOf(flags: PoolFlags, ini: string, cluster: ClusterTls, moreLines: string): () => boolean {
  const folder = dirname(ini);
  let loaded = '';
  return () => {
    const { certFile, keyFile, serverCaFile } = cluster.tls ?? {};
    const settings = formatIni(flags, folder, cluster.tls) + moreLines;
    const userlist = formatUserlist(lastingPasswordInFile(flags.passwordFile));
    const present = [
      settings,
      userlist,
      ...[certFile, keyFile, serverCaFile].map((file) => file && readFileOrEmpty(file)),
    ].join();
    if (present === loaded) return false;
    writeFileSync(ini, settings);
    writeFileSync(userlistIn(folder), userlist, { mode: 0o600 });
    loaded = present;
    return true;
  };
}

async function supervise(ini: string, follow: () => boolean): Promise<ExitCode> {
  follow();
  // In a group of its own, PgBouncer does not get the Ctrl-C that is meant for this process.
  const child = spawn('pgbouncer', [ini], { stdio: ['ignore', 'inherit', 'inherit'], env, detached: true });
  let [isStopping, told] = [false, ''];
  const watch = setInterval(() => {
    try {
      if (follow()) child.kill('SIGHUP');
      told = '';
    } catch (error) {
      if (told !== messageOf(error))
        console.error(`pgkeeper: ${messageOf(error)}; the former password stays`);
      told = messageOf(error);
    }
  }, watchMs);
  process.on('SIGHUP', () => child.kill('SIGHUP'));
  for (const signal of ['SIGTERM', 'SIGINT'] as const)
    process.on(signal, () => {
      isStopping = true;
      // With SIGTERM, PgBouncer would wait until every client has left.
      child.kill('SIGINT');
      setTimeout(() => child.kill('SIGKILL'), drainMs).unref();
    });
  await once(child, 'exit').finally(() => clearInterval(watch));
  if (isStopping) return exitCodes.done;
  throw new Error(
    `PgBouncer has ended (${child.signalCode ?? `exit code ${child.exitCode}`}); its log says why`,
  );
}
