/** Where `proxy-config --install` puts the files of HAProxy and PgBouncer, and its drop-ins for their units. */
import { join } from 'node:path';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { unitFolder } from './installed-units.js';

export const defaultProxyFolder = '/etc/pgkeeper-proxy';

/** Has the files and the control socket of proxies that the local worker keeps current. */
export const managedProxyFolder = '/var/lib/pgkeeper-proxy';

/** The first line of each file of `proxy-config` has this, after the sign of a comment. */
export const proxyMark = 'Written by pgkeeper proxy-config';

export interface ProxyService {
  /** Of the program and of its package. */
  readonly name: 'haproxy' | 'pgbouncer';
  readonly title: string;
  readonly unit: string;
  /** The file that the package's unit reads. */
  readonly configFile: string;
  /** Its name sorts before override.conf, so `systemctl edit` takes precedence. */
  readonly dropIn: string;
}

function serviceOf(name: ProxyService['name'], title: string, configFile: string): ProxyService {
  const unit = `${name}.service`;
  return { name, title, unit, configFile, dropIn: join(unitFolder, `${unit}.d`, '50-pgkeeper.conf') };
}

export const haproxyService = serviceOf('haproxy', 'HAProxy', '/etc/haproxy/haproxy.cfg');
export const poolService = serviceOf('pgbouncer', 'PgBouncer', '/etc/pgbouncer/pgbouncer.ini');

/** The drop-ins before 0.10.0 lack these lines. The number is systemd's usual hard limit. */
export const poolFileLimit = `# PgBouncer needs a file for each client and each session, and never raises its limit.
LimitNOFILE=524288
`;

const poolLines = `# A stop waits for open transactions, and admits no client meanwhile.
TimeoutStopSec=10
${poolFileLimit}`;

/** The drop-ins before 0.10.0 lack these lines. `folder` is that of --out. */
export function poolPasswordTest(folder: string): string {
  const file = JSON.stringify(join(folder, 'userlist.txt')).replace(/[%$]/g, '$&$&');
  const script = `grep -qE '^.pgkeeper_pool. .{2,}\\"' \\"$$0\\" || { echo \\"$$0 lacks the password of the pool; run: pgkeeper proxy-config --install\\" >&2; exit 1; }`;
  return `# Without its password, the pool would give clients errors. They try the next pool only if this one does not run.
ExecStartPre=/bin/sh -c "${script}" ${file}
`;
}

/** How the unit starts an HAProxy whose file the worker writes. */
export interface ManagedStart {
  readonly program: string;
  readonly configFile: string;
  readonly controlSocket: string;
}

function managedLines({ program, configFile, controlSocket }: ManagedStart): string {
  return `# The server's user writes this file and reloads HAProxy, so no process of this unit may be root's.
User=haproxy
Group=haproxy
NoNewPrivileges=yes
LimitNOFILE=65536
ExecStartPre=
ExecStart=
ExecStart=${program} -Ws -f ${configFile} -S ${controlSocket},mode,666
ExecReload=
ExecReload=${program} -Ws -f ${configFile} -c -q
ExecReload=/bin/kill -USR2 $MAINPID
`;
}

/** `folder` is that of --out. */
export function proxyDropIn(
  { name }: ProxyService,
  folder: string,
  managed: ManagedStart | null = null,
): string {
  const isPool = name === 'pgbouncer';
  return `# ${proxyMark} from ${JSON.stringify(folder)}.
# Make your own changes with: systemctl edit ${name}

[Unit]
# The program cannot start before the host has its address.
Wants=network-online.target
After=network-online.target${isPool ? ` ${haproxyService.unit}` : ''}
# By default, systemd gives up after five starts in 10 s.
StartLimitIntervalSec=0

[Service]
Restart=always
RestartSec=1
${isPool ? poolLines + poolPasswordTest(folder) : managed === null ? '' : managedLines(managed)}`;
}

/** Null unless `proxy-config` has written that drop-in. */
export function folderInDropIn(text: string): string | null {
  const quoted = new RegExp(`^# ${proxyMark} from ("(?:[^"\\\\\\n]|\\\\["\\\\])+")\\.\\n`).exec(text)?.[1];
  return quoted?.slice(1, -1).replace(/\\(.)/g, '$1') ?? null;
}

/** The --out directory of the last --install on this host, or else the default. */
export function installedProxyFolder(read: (path: string) => string = readFileOrEmpty): string {
  return folderInDropIn(read(haproxyService.dropIn)) ?? defaultProxyFolder;
}
