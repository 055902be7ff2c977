/** Makes the proxy's files, and writes them into their folder. */

import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { formatHostPort } from '../../core/formats/conninfo.js';
import { generatePassword } from '../../postgres/client/new-password.js';
import { trackedSetting } from '../../postgres/upkeep/pool-module.js';
import { type Account, lookUpAccount } from '../../process/accounts.js';
import type { Access } from '../../process/files/access.js';
import { makeFolder, removeEntry, replaceFile } from '../../process/files/durable.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { proxyMark } from '../../process/systemd/proxy-units.js';
import { splitConsoles } from '../../settings/pgbouncer.js';
import { CommandFailure, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { requiresTls, takesMd5 } from '../files/client-rules.js';
import { haproxyCfg } from '../files/haproxy-cfg.js';
import { savedFileName, workerFiles } from '../files/managed.js';
import { formatUserlist, type PoolTls, passwordInUserlist, pgbouncerIni } from '../files/pgbouncer-ini.js';
import {
  entryHostFor,
  entryLine,
  limitLines,
  openFilesFor,
  poolEntryHost,
  sessionsFor,
  sessionsPerPool,
} from '../files/pool-limits.js';
import { iniSettings } from '../files/pool-reload.js';
import { safeSettings } from '../files/pool-safety.js';
import { type Inspection, trustedByPool } from './inspect.js';
import { includeLine, type ManagedFiles, managedFiles, withIncluded } from './managed/worker-files.js';
import type { ProxyRequest } from './options.js';
import { type PoolCertificate, poolCertificateFor } from './pool-certificate.js';
import { formatSaved, type Saved } from './saved-options.js';

export interface Written {
  readonly files: readonly string[];
  /** The files that had another content before, so that a running program must load them again. */
  readonly changed: readonly string[];
  /** A reload of a PgBouncer that runs with the former file would not be enough. */
  readonly needsPoolRestart: boolean;
  /** The copies of files that were edited, or may have been. */
  readonly copies: readonly string[];
  /** Null without a pool. */
  readonly pool: {
    readonly password: string;
    readonly tls: (PoolTls & Pick<PoolCertificate, 'signer' | 'newAuthority'>) | null;
    readonly user: Account | null;
    /** The files that PgBouncer must be able to open. */
    readonly openFiles: number;
  } | null;
}

export interface FileWrite {
  readonly path: string;
  readonly text: string;
  readonly access: Partial<Access>;
  /** The user who owns the folder. Root then reads and writes there only with that user's rights. */
  readonly asUser?: Account;
}

export interface FilePlan extends Written {
  /** By the file's name. */
  readonly contents: ReadonlyMap<string, string>;
  /** The files that the worker keeps current. Null for manual proxies. */
  readonly managed: ManagedFiles | null;
  /** With the new hashes. */
  readonly saved: Saved;
  /** In the order of writing. */
  readonly writes: readonly FileWrite[];
}

const writtenBy = `${proxyMark}. Run it again when nodes, their addresses or T change.`;

/** PgBouncer does not run as root. Red Hat's package has a user of its own, and Debian's takes postgres. */
export function usualPoolUser(): Account | null {
  return process.getuid?.() === 0
    ? (lookUpAccount('pgbouncer') ?? lookUpAccount('postgres') ?? lookUpAccount('nobody'))
    : null;
}

/** Changes nothing. `owner` gets the pool's secrets. */
export function planFiles(
  request: ProxyRequest,
  found: Inspection,
  saved: Saved,
  owner = usualPoolUser(),
): FilePlan {
  const { folder, bind, writePort, poolPort } = request;
  const { nodes, failoverMs, facts, dnsNames } = found;
  const managed =
    saved.installation?.managedBy === undefined
      ? null
      : managedFiles(request, found, {
          pools: poolCountOf(request, found, saved),
          serverCa: trustedByPool(found),
        });
  const heading = [managed === null ? writtenBy : `${proxyMark}. Run it with --install to change an option.`];
  const entryHost = managed === null ? entryHostFor(bind) : poolEntryHost;
  const sessions = sessionsFor(
    sessionsPerPool(found.capacity, poolCountOf(request, found, saved)),
    iniSettings(`[pgbouncer]\n${request.poolLines.join('')}`),
  );
  const lines = [
    ...(poolPort === null ? [] : [entryLine(entryHost, writePort, sessions)]),
    ...(request.lines ?? []),
  ];
  const cfg =
    managed?.texts.get(workerFiles.haproxy) ??
    haproxyCfg({ ...request, bind: bind ?? '', heading, nodes, failoverMs, dnsNames, lines });
  const contents = new Map([['haproxy.cfg', cfg]]);
  let pool: Written['pool'] = null;
  if (poolPort !== null) {
    if (/\p{Cc}|^\s|\s$/u.test(facts.database))
      throw refused("pgbouncer.ini cannot hold the name of the registry's database; rename that database");
    const userlistFile = join(folder, 'userlist.txt');
    const password = passwordFor(found, readFileOrEmpty(userlistFile));
    // The servers may get TLS later, and the worker could not make a certificate then.
    const hasTls = facts.hasTls || request.certificate !== null || managed !== null;
    const tls = hasTls ? tlsOf(request, found, contents) : null;
    contents.set('userlist.txt', formatUserlist(password));
    contents.set(
      'pgbouncer.ini',
      pgbouncerIni({
        heading,
        listen: { host: bind ?? '*', port: poolPort },
        target: { host: bind ?? '127.0.0.1', port: writePort },
        entryHost,
        database: facts.database,
        userlistFile,
        takesMd5: takesMd5(facts),
        tls,
        tracked: safeSettings(request.poolLines).tracked,
        failoverMs,
      }) +
        (managed === null ? `\n${limitLines(sessions, failoverMs)}` : '') +
        furtherPoolLines(request, saved),
    );
    const openFiles = openFilesFor(iniSettings(withIncluded(contents.get('pgbouncer.ini') ?? '', managed)));
    pool = { password, tls, user: owner, openFiles };
  }
  const files = [...contents].map(([name, text]) => ({
    name,
    text,
    path: join(folder, name),
    before: readFileOrEmpty(join(folder, name)),
  }));
  const foreign = files.find(
    ({ name, before }) => /\.(cfg|ini)$/.test(name) && before !== '' && !before.includes(proxyMark),
  );
  if (foreign !== undefined)
    throw refused(`${foreign.path} exists, and this command did not write it`, [
      'Move it away, or name another directory with --out.',
    ]);
  if (request.lines?.length) refuseInvalidCfg(contents.get('haproxy.cfg') ?? '');
  const changed = files.filter(({ before, text }) => before !== '' && before !== text);
  const editable = files.filter(({ name }) => /\.(cfg|ini)$/.test(name));
  const copies = changed
    .filter((file) => editable.includes(file) && hashOf(file.before) !== saved.hashes[file.name])
    .map(({ path, before }) => ({ path: `${path}.${hashOf(before).slice(0, 8)}.old`, before }));
  const hashes = {
    ...saved.hashes,
    ...Object.fromEntries(editable.map(({ name, text }) => [name, hashOf(text)])),
  };
  const formerHashes = [...new Set([...saved.formerHashes, ...Object.values(saved.hashes)])].filter(
    (hash) => !Object.values(hashes).includes(hash),
  );
  const next = { ...saved, hashes, formerHashes };
  return {
    copies: copies.map(({ path }) => path),
    files: files.map(({ path }) => path),
    changed: changed.map(({ path }) => path),
    needsPoolRestart: changed.some(({ before, text }) => trackedOf(before) !== trackedOf(text)),
    pool,
    contents,
    managed,
    saved: next,
    writes: [
      ...copies.map(({ path, before }) => ({ path, text: before, access: { mode: 0o600 } })),
      { path: join(folder, savedFileName), text: formatSaved(next), access: { mode: 0o644 } },
      ...files.map(({ name, path, text }) => ({
        path,
        text,
        access: /^userlist|\.key$/.test(name) ? { mode: 0o600, ...owner } : { mode: 0o644 },
      })),
    ],
  };
}

export function writeFiles({ folder }: ProxyRequest, { writes }: FilePlan): void {
  try {
    makeFolder(folder, 0o755);
    for (const { path, text, access } of writes) replaceFile(path, text, access);
  } catch (error) {
    throw new CommandFailure(exitCodes.failed, `cannot write to ${folder}: ${messageOf(error)}`, [
      'Name a directory that you may write to with --out.',
    ]);
  }
}

const trackedOf = (ini: string): string | undefined => iniSettings(ini).get(trackedSetting);

export const hashOf = (text: string): string => createHash('sha256').update(text).digest('hex');

/** The pools that share max_connections, with this one. */
export function poolCountOf(
  { poolPort }: ProxyRequest,
  { consoles, poolHost, nodes }: Inspection,
  { installation }: Saved,
): number {
  const otherPools = splitConsoles(consoles)
    .map(formatHostPort)
    .filter((place) => place !== `${poolHost}:${poolPort}` && !installation?.pools.includes(place));
  // The first pool leaves room for one on each of the other nodes.
  const expected = nodes.filter(({ isReplica }) => !isReplica).length;
  return Math.max(expected, new Set(otherPools).size + 1);
}

/** In pgbouncer.ini, the last line for a name counts. */
function furtherPoolLines(request: ProxyRequest, saved: Saved): string {
  const { lines } = safeSettings(request.poolLines);
  const isManaged = saved.installation?.managedBy !== undefined;
  const included = isManaged
    ? `\n; The worker keeps this file current. Its lines replace those above.\n${includeLine}`
    : '';
  return included + (lines.length === 0 ? '' : `\n; Change these with --set.\n${lines.join('')}`);
}

/** Does nothing if this host has no HAProxy. */
function refuseInvalidCfg(text: string): void {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-proxy-'));
  replaceFile(join(folder, 'haproxy.cfg'), text);
  const env = { PATH: `${process.env['PATH']}:/usr/sbin` };
  const { status, stderr } = spawnSync('haproxy', ['-c', '-f', 'haproxy.cfg'], {
    cwd: folder,
    env,
    encoding: 'utf8',
    timeout: 10_000,
  });
  removeEntry(folder);
  if (status === 1)
    throw wrongUsage(
      'HAProxy refuses the lines of --haproxy; nothing was written',
      stderr.match(/^\[ALERT\].*/gm) ?? [],
    );
}

/** All pools of a cluster share one password. Until it is installed, the folder keeps it. */
function passwordFor({ password }: Inspection, userlist: string): string {
  if (password === null)
    throw refused("this role may not read the pool's password", [
      "Connect as a superuser or as the workers' role.",
    ]);
  return password ?? passwordInUserlist(userlist) ?? generatePassword();
}

/** Adds the files that it names to `contents`. The pool's user may not be able to read the given ones. */
function tlsOf(
  request: ProxyRequest,
  found: Inspection,
  contents: Map<string, string>,
): NonNullable<Written['pool']>['tls'] {
  const [{ folder }, { facts }, serverCa] = [request, found, trustedByPool(found)];
  const files = { certFile: join(folder, 'pool.crt'), keyFile: join(folder, 'pool.key') };
  const { certificate, key, ...origin } = poolCertificateFor(request, found, files);
  contents.set('pool.crt', certificate).set('pool.key', key);
  if (serverCa) contents.set('servers.crt', `${serverCa}\n`);
  const serverCaFile = serverCa ? join(folder, 'servers.crt') : null;
  return { isRequired: requiresTls(facts), ...files, serverCaFile, ...origin };
}
