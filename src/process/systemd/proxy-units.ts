/** Where `proxy-config --install` puts the files of HAProxy and PgBouncer, and its drop-ins for their units. */
import { join } from 'node:path';
import { readFileOrEmpty } from '../read-file-or-empty.js';
import { unitFolder } from './installed-units.js';

export const defaultProxyFolder = '/etc/pgkeeper-proxy';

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

const poolLines = `# A stop waits for open transactions, and admits no client meanwhile.
TimeoutStopSec=10
`;

/** `folder` is that of --out. */
export function proxyDropIn({ name }: ProxyService, folder: string): string {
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
${isPool ? poolLines : ''}`;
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
