/** `pgkeeper join`: finds what the other hosts have and this one lacks, with the command for each. */

import { readHostConfig, readNodeConfig } from '../../backup/setup/config-file.js';
import { formatConfig, originOf, parseConfig } from '../../backup/setup/config-text.js';
import { isUsersConfig } from '../../backup/setup/decision.js';
import { placeOf } from '../../backup/setup/local-host.js';
import { archives, cloneCommand, setupLine } from '../../backup/setup/settings.js';
import { withSession } from '../../cluster/connection/session.js';
import { leadsHere } from '../../cluster/connection/this-host.js';
import { readContents } from '../../cluster/polls/database-contents.js';
import { searchTimeoutsMs } from '../../cluster/polls/move-facts.js';
import { pollEach } from '../../cluster/polls/pool-poll.js';
import { cloneCommandOf } from '../../host/standby/clone-command.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { isOwnPool } from '../../postgres/upkeep/pool-login.js';
import { findDataDirectory } from '../../process/data-directory.js';
import type { HostPart } from '../../settings/host-setup.js';
import { consolesSetting, parseConsoles } from '../../settings/pgbouncer.js';
import { printStderr } from '../../terminal/output.js';
import { isSupervised } from '../../terminal/supervisor.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { extensionInstallLine } from '../../text/extension-packages.js';
import type { FurtherBackups } from '../host-setup/further-backups.js';
import type { PreparedJoin } from './preparation.js';
import { lastValues } from './settings.js';
import { type JoinOptions, withPassword } from './source.js';

/** An element of `missing` in the JSON. */
export interface Missing {
  readonly kind: 'extension' | 'pool' | 'backup';
  readonly text: string;
  /** Null if it is not known. */
  readonly command: string | null;
}

/** In a container, or for a user with variables for pgBackRest, the host's file says nothing. */
function hasOwnSetup(ready: PreparedJoin): boolean {
  if (isSupervised() || Object.keys(process.env).some((name) => name.startsWith('PGBACKREST_'))) return true;
  return isUsersConfig(readHostConfig(ready.configFile, ready.owner));
}

/** The clone_command of `backup setup` needs that command's file, and a backup. Without them, the master is copied. */
export function usableCloneCommand(ready: PreparedJoin, options: JoinOptions, host: FurtherBackups): string {
  const command = cloneCommandOf(options, ready.target, ready.origin);
  if (options.cloneCommand !== undefined || command !== cloneCommand) return command;
  if (host.repository !== null) return host.hasBackup ? command : '';
  if (hasOwnSetup(ready)) return command;
  return originOf(readHostConfig(ready.configFile, ready.owner).text) === 'unused' ? '' : command;
}

/** For a node that has joined, and has got the parts `done`. A failure here is no failure of the join. */
export async function findMissingSetup(
  ready: PreparedJoin,
  done: readonly HostPart[],
): Promise<readonly Missing[]> {
  if (isSupervised()) return [];
  const searches = {
    extensions: missingExtensions,
    ...(done.includes('pool') ? {} : { 'a pool': missingPool }),
    ...(done.includes('backups') ? {} : { pgBackRest: missingBackups }),
  };
  const found: Missing[] = [];
  for (const [what, search] of Object.entries(searches))
    try {
      found.push(...(await search(ready)));
    } catch (error) {
      printStderr(`warning: it is not known whether this host lacks ${what}: ${maskedMessageOf(error)}`);
    }
  return found;
}

export function missingLines(missing: readonly Missing[]): readonly string[] {
  if (missing.length === 0) return [];
  return [
    'This host still lacks:',
    ...missing.flatMap(({ text, command }) => [`- ${text}`, ...(command === null ? [] : [`    ${command}`])]),
  ];
}

const ownLogin = ({ conninfo, source }: PreparedJoin): string => withPassword(conninfo, source.password);

async function missingExtensions(ready: PreparedJoin): Promise<readonly Missing[]> {
  const { databases } = await readContents(ready.source.session.conninfo, searchTimeoutsMs.usual);
  const used = [...new Set(databases.flatMap(({ extensions }) => extensions))];
  const sql = `select name from unnest($1::text[]) name
    where name not in (select a.name::text from pg_available_extensions a) order by 1`;
  const rows = await withSession(ownLogin(ready), ({ client }) =>
    queryRows<{ name: string }>(client, sql, [used]),
  );
  return rows.map(({ name }) => ({
    kind: 'extension',
    text: `the files of the extension ${name}, which is in use`,
    command: extensionInstallLine(name, ready.server.binDirectory),
  }));
}

/** The pool of a replaced host is still registered, so it counts only if it answers. */
async function missingPool({ source, replica }: PreparedJoin): Promise<readonly Missing[]> {
  const consoles = parseConsoles(lastValues(source.settings)[consolesSetting] ?? '');
  const pools = consoles.kind === 'consoles' ? consoles.conninfos.filter(isOwnPool) : [];
  if (replica !== null || pools.length === 0) return [];
  const here: string[] = [];
  for (const pool of pools) if (await leadsHere(parseTarget(pool).host)) here.push(pool);
  if ((await pollEach(here, source.session.conninfo)).some(({ ok }) => ok)) return [];
  return [{ kind: 'pool', text: 'a connection pool', command: 'pgkeeper proxy-config --pooler --install' }];
}

/** The text of pgBackRest's file on the master. Null also if the role may not read it. */
export function masterBackupFile({ source }: PreparedJoin): Promise<string | null> {
  return withSession(source.session.conninfo, async ({ client }) => {
    const [row] = await queryRows<{ path: string }>(client, "select current_setting('config_file') as path");
    return (await readNodeConfig(client, row?.path ?? '')).text;
  }).catch(() => null);
}

async function missingBackups(ready: PreparedJoin): Promise<readonly Missing[]> {
  const { source, server, configFile, owner, replica } = ready;
  if (replica !== null || !archives({ settings: lastValues(source.settings) }) || hasOwnSetup(ready))
    return [];
  const { text } = readHostConfig(configFile, owner);
  const own = originOf(text) === 'unused' ? null : parseConfig(text ?? '');
  // Without the master's file, the line has a placeholder.
  const masterText = await masterBackupFile(ready);
  const master = originOf(masterText) === 'unused' ? null : parseConfig(masterText ?? '');
  if (master !== null && !master.repository.startsWith('/') && originOf(masterText) !== 'ours')
    return [{ kind: 'backup', text: `pgBackRest's file: copy that of ${source.master.name}`, command: null }];
  const repository = master?.repository ?? own?.repository ?? null;
  if (own !== null && repository === own.repository) {
    const { dataDirectory } = server;
    const place = placeOf({ dataDirectory, directory: findDataDirectory(dataDirectory) }, repository);
    const { retention } = own.isProvisional ? (master ?? own) : own;
    if (formatConfig({ ...own, ...place, retention }) === formatConfig(own)) return [];
  }
  const what =
    own === null
      ? "pgBackRest's file, without which it cannot archive as master"
      : "the cluster's values in pgBackRest's file";
  return [{ kind: 'backup', text: what, command: setupLine(master ?? own) }];
}
