/** Asks each node's server for its settings and for pgBackRest's file, and proves that they share a repository. */
import type pg from 'pg';
import { ConnectionFailure, type Session, withSession } from '../../cluster/connection/session.js';
import { fileSettingNameSql } from '../../postgres/client/file-settings.js';
import { queryRows, readServerFile } from '../../postgres/registry/cluster-settings.js';
import { CommandFailure, refused } from '../../terminal/exit-codes.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { type ConfigFile, readNodeConfig } from './config-file.js';
import { type ConfiguredNode, settingNames } from './settings.js';

interface Registered {
  readonly name: string;
  readonly conninfo: string;
  readonly isMaster: boolean;
}

export interface NodeFacts extends Registered, ConfiguredNode {
  readonly dataDirectory: string;
  /** archive_mode is in force. */
  readonly hasArchiver: boolean;
  readonly hasArchived: boolean;
  readonly config: ConfigFile;
}

export interface Survey {
  readonly nodes: readonly NodeFacts[];
  readonly silent: readonly { readonly name: string; readonly why: string }[];
}

interface Row extends Omit<NodeFacts, keyof Registered | 'config'> {
  readonly serverConfig: string;
  readonly startedAt: string;
  readonly role: string;
  readonly mayReadFiles: boolean;
}

const startedAtSql = 'extract(epoch from pg_postmaster_start_time())::text as "startedAt"';

/** While archive_mode is off, only the files show archive_command. */
const factsSql = `select ${startedAtSql}, quote_ident(current_user) as role,
  pg_has_role('pg_read_server_files', 'usage') as "mayReadFiles",
  current_setting('data_directory') as "dataDirectory", current_setting('config_file') as "serverConfig",
  current_setting('archive_mode') <> 'off' as "hasArchiver",
  (select last_archived_wal is not null from pg_stat_archiver) as "hasArchived",
  (select coalesce(jsonb_object_agg(${fileSettingNameSql}, setting order by seqno), '{}') from pg_file_settings
    where ${fileSettingNameSql} = any($1)) as settings`;

/** Null if the session's server is not registered as `ownName`, as a replica is not. The master comes first. */
export async function surveyNodes(
  { client }: Session,
  ownName: string,
  ownAdditions: readonly string[],
): Promise<Survey | null> {
  const registered = await queryRows<Registered & Pick<Row, 'startedAt'>>(
    client,
    `select name, conninfo, is_master as "isMaster", ${startedAtSql} from pgkeeper.node_info order by is_master desc, name`,
  );
  if (!registered.some(({ name }) => name === ownName)) return null;
  const nodes: NodeFacts[] = [];
  const silent: Survey['silent'][number][] = [];
  for (const { startedAt, ...node } of registered) {
    const isOwn = node.name === ownName;
    try {
      nodes.push(
        await withSession(node.conninfo, (there) =>
          ask(there.client, node, isOwn ? startedAt : null, ownAdditions),
        ),
      );
    } catch (error) {
      if (isOwn || (error instanceof CommandFailure && !(error instanceof ConnectionFailure))) throw error;
      silent.push({ name: node.name, why: maskedMessageOf(error) });
    }
  }
  return { nodes, silent };
}

/** `client` is a session on that node. */
export function askNode(
  client: pg.Client,
  node: Registered,
  ownAdditions: readonly string[],
): Promise<NodeFacts> {
  return ask(client, node, null, ownAdditions);
}

async function ask(
  client: pg.Client,
  node: Registered,
  ownStart: string | null,
  ownAdditions: readonly string[],
): Promise<NodeFacts> {
  const [row] = await queryRows<Row>(client, factsSql, [settingNames]);
  const { serverConfig, startedAt, role, mayReadFiles, ...facts } = row as Row;
  // A copy that was restored by hand has the registry and the node name of its origin.
  if (ownStart !== null && ownStart !== startedAt)
    throw refused(`the registered address of ${node.name} leads to another server than this one`, [
      'If this is a restored copy, make it a cluster of its own with pgkeeper init --from-backup.',
    ]);
  if (!mayReadFiles)
    throw refused(`the role ${role} may not read the nodes' files, so it cannot compare their repositories`, [
      `On the master, as a superuser: GRANT pg_read_server_files TO ${role};`,
    ]);
  return { ...node, ...facts, config: await readNodeConfig(client, serverConfig, ownAdditions) };
}

/** Each node's server must find `content` at `path`, with the rights and the mounts that its archiver has. */
export async function refuseOtherFolders(
  nodes: readonly Pick<NodeFacts, 'name' | 'conninfo'>[],
  path: string,
  content: string,
): Promise<void> {
  const problems: string[] = [];
  for (const { name, conninfo } of nodes) {
    const problem = await withSession(conninfo, ({ client }) => readServerFile(client, path)).then(
      (found) => (found === content ? null : 'does not see a file that this host has written there'),
      (error: unknown) => `cannot read a file that this host has written there (${maskedMessageOf(error)})`,
    );
    if (problem !== null) problems.push(`${name} ${problem}`);
  }
  if (problems.length > 0)
    throw refused(`the nodes do not share the repository: ${problems.join('; ')}`, [
      "Mount the same storage at that path on every host. The servers' user needs the same uid on all.",
    ]);
}
