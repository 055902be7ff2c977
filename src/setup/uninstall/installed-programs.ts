/** `pgkeeper uninstall`: names what `proxy-config --install` and `backup setup` have put on this host. It all stays. */

import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import {
  haproxyService,
  installedProxyFolder,
  managedProxyFolder,
  poolService,
  proxyMark,
} from '../../process/systemd/proxy-units.js';
import { shellWord } from '../../text/shell-word.js';

type Read = (path: string) => string;

const backupFiles = ['/etc/pgbackrest.conf', '/etc/pgbackrest/pgbackrest.conf'];

/** Each text has the commands that remove its subject. */
export function programLeftovers(read: Read = readFileOrEmpty): readonly string[] {
  const backups = backupFiles
    .filter((path) => read(path).startsWith('# Written by pgkeeper'))
    .map(
      (path) =>
        `${path} stays, and so do the backups and archive_command. No backup is taken or expired without a worker. ` +
        `When this server no longer archives or restores with pgBackRest, run: rm ${path}`,
    );
  return [...proxyLeftovers(read), ...backups];
}

function proxyLeftovers(read: Read): readonly string[] {
  const isOwn = (path: string): boolean => read(path).startsWith(proxyMark, 2);
  const found = [poolService, haproxyService]
    .map((service) => ({ ...service, files: [service.configFile, service.dropIn].filter(isOwn) }))
    .filter(({ files }) => files.length > 0);
  if (found.length === 0) return [];
  const folder = installedProxyFolder(read);
  const commands = [
    `systemctl disable --now ${found.map(({ name }) => name).join(' ')}`,
    `rm ${found.flatMap(({ files }) => files).join(' ')}`,
    'systemctl daemon-reload',
  ];
  const texts = [
    `the services of ${found.map(({ title }) => title).join(' and ')} stay. HAProxy finds the master only while the cluster has pgkeeper. ` +
      `When no client uses them, run: ${commands.join(' && ')}`,
  ];
  if (read(`${folder}/proxy-config.json`) !== '')
    texts.push(
      `${shellWord(folder)} has the options and secrets of proxy-config. Remove its files after those services`,
    );
  if (read(haproxyService.dropIn).includes(managedProxyFolder))
    texts.push(
      `${managedProxyFolder} has the files that the worker has kept current. Remove it after those services`,
    );
  if (isOwn(poolService.configFile)) {
    const setting = (name: string): string | undefined =>
      new RegExp(`^${name} = (.+)$`, 'm').exec(read(poolService.configFile))?.[1];
    const host = setting('listen_addr') === '*' ? 'ADDRESS' : setting('listen_addr');
    texts.unshift(
      `if the cluster goes on without this host's pool, first run on another node: pgkeeper proxy-config --remove-pool ${host}:${setting('listen_port')}`,
    );
  }
  return texts;
}
