/** What `restore open` prints about its copy: the lines that bring data back, and what they leave out. */
import { join, resolve } from 'node:path';
import { since } from '../../core/formats/postgres-versions.js';
import { closeCommand } from '../../process/copy/restore-copy.js';
import { readDataMajor } from '../../process/data-version.js';
import { print, printJson } from '../../terminal/output.js';
import { shellWord } from '../../text/shell-word.js';
import type { OpenCopy } from './open.js';
import type { CopyRequest, RestoreOptions } from './request.js';
import { copyPort } from './server.js';

export function reportCopy(
  { binDirectory, dataDirectory }: CopyRequest,
  { copy, master, user, unreadable: _, ...facts }: OpenCopy,
  options: RestoreOptions,
  asOwner: readonly string[],
): void {
  const call = (program: string, host: string, port: number, ...more: readonly string[]): string =>
    [...asOwner, join(binDirectory, program), '-h', host, '-p', String(port), '-U', user, ...more]
      .map((word) => shellWord(word))
      .join(' ');
  const dump = (...more: readonly string[]): string =>
    call('pg_dump', copy.sockets, copyPort, '-Fc', '-Z0', ...more, 'DATABASE');
  // Unlike psql, pg_restore notices a dump that ends early.
  const load = (...more: readonly string[]): string =>
    call('pg_restore', master?.host ?? 'MASTER', master?.port ?? copyPort, ...more);
  const hasChildren = readDataMajor(dataDirectory) >= since.dumpsTableWithChildren;
  const copyBack = `${dump(hasChildren ? '--table-and-children' : '-t', 'TABLE')} | ${load('-1', '-d', 'DATABASE')}`;
  const copyDatabaseBack = `${dump()} | ${load('-C', '-e', '-d', 'postgres')}`;
  if (options.json === true) {
    printJson({ ...facts, directory: copy.folder, copyBack, copyDatabaseBack });
    return;
  }
  const commit =
    facts.lastCommit === null
      ? 'It has no commit after its backup'
      : `Its last commit is of ${facts.lastCommit}`;
  const partitions = hasChildren
    ? ''
    : '\n  A partitioned table comes back empty, unless you add a -t for each partition.';
  const servers = facts.disconnectedServers.map(
    ({ database, reconnect }) => `\n    in ${database}: ${reconnect};`,
  );
  const reconnecting =
    servers.length === 0
      ? ''
      : `\n  Foreign servers are disconnected. To connect them again:${servers.join('')}`;
  print(`A read-only copy of ${copy.targetTime} is open. ${commit}.
Its databases: ${facts.databases.join(', ')}

To look at it:
    ${call('psql', copy.sockets, copyPort, 'DATABASE')}
To copy a dropped table back to the master:
    ${copyBack}
  That leaves out the views on it, other tables' foreign keys to it, and its place in publications.${partitions}
To copy a dropped database back:
    ${copyDatabaseBack}
  That leaves out roles, tablespaces and replication slots. Subscriptions come back disabled.${reconnecting}
To remove the copy:
    ${asOwner[0] === 'sudo' ? 'sudo ' : ''}${closeCommand(resolve(options.dataDirectory))}`);
}
