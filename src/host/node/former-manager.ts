/** What `init` and `join` take over from a repmgr or pg_auto_failover that has been stopped, and what they name. */
import pg from 'pg';
import { keywordOf } from '../../core/formats/conninfo.js';
import { lastValue } from '../../process/configuration-file.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { formerManagers } from '../../process/managers/other-managers.js';
import type { SettingValues, SetupOptions } from '../machine/options.js';
import { type Login, withSuperuser } from '../machine/superuser.js';

export interface Inheritance {
  readonly settings: SettingValues;
  readonly notes: readonly string[];
}

/** The slots that repmgr and pg_auto_failover make for their nodes. */
export const managersSlot = /^(repmgr_slot|pgautofailover_standby)_\d+$/;

const priority = 'pg_keeper.priority';

/** For a server that is not registered yet. */
export async function readInheritance(
  directory: DataDirectory,
  login: Login,
  options: SetupOptions,
): Promise<Inheritance> {
  const former = formerManagers(directory.path);
  const repmgr = former.includes('repmgrd') ? await fromRepmgr(directory, login, options) : null;
  const notes = [
    ...(repmgr?.notes ?? []),
    ...(former.includes('pg_autoctl') ? autoFailoverNotes : []),
    ...(former.includes('patroni') && options.replacesPatroni === undefined ? [patroniNote] : []),
  ];
  return { settings: repmgr?.settings ?? {}, notes };
}

const patroniNote =
  'Patroni has managed this server. Its tags, strict mode and slots are carried over only with --from-patroni, while it still runs';

const autoFailoverNotes: readonly string[] = [
  `pg_auto_failover keeps candidate-priority and replication-quorum on its monitor, so they are not carried over. This node may become master, and commits may wait for it; for a priority, add --set ${priority}=N`,
  "postgresql-auto-failover.conf stays in force, because it has the server's port, addresses and TLS. Its roles and its lines in pg_hba.conf stay too",
];

async function fromRepmgr(
  directory: DataDirectory,
  login: Login,
  options: SetupOptions,
): Promise<Inheritance> {
  const left =
    'repmgr stays in shared_preload_libraries, and its extension and role stay. Remove its package only after the setting, or the server does not start';
  if (options.set?.some((text) => text.toLowerCase().startsWith(`${priority}=`)) === true)
    return { settings: {}, notes: [left] };
  const nodes = await repmgrNodes(directory, login).catch(() => []);
  const upstream = lastValue(directory.contents.entries, 'primary_conninfo') ?? '';
  const names = [keywordOf(upstream, 'application_name'), options.name];
  const own = nodes.find(({ isLocal }) => isLocal) ?? nodes.find(({ name }) => names.includes(name));
  if (own === undefined) {
    const known = nodes.map((node) => `${node.name} has ${node.priority}`).join(', ');
    const why =
      known === '' ? 'repmgr.nodes cannot be read' : `repmgr.nodes has no ${options.name} (${known})`;
    return {
      settings: {},
      notes: [`${why}, so its priority is not carried over; give it with --set ${priority}=N`, left],
    };
  }
  const value = Math.min(Math.max(own.priority, 0), 1_000_000);
  return {
    settings: { [priority]: String(value) },
    notes: [`${priority} becomes ${value}, as ${own.name} has in repmgr.nodes`, left],
  };
}

interface RepmgrNode {
  readonly name: string;
  readonly priority: number;
  /** repmgrd has run for this node since the server started. */
  readonly isLocal: boolean;
}

/** Only a superuser can create the extension, so no ordinary role has written what this session runs. */
const nodesSql = (schema: string): string => `select node_name as name, priority,
  coalesce(node_id = ${schema}.get_local_node_id(), false) as "isLocal" from ${schema}.nodes`;

/** The extension may be in any database. */
async function repmgrNodes(directory: DataDirectory, login: Login): Promise<readonly RepmgrNode[]> {
  const databases = await withSuperuser(directory, login, ({ client }) =>
    client.query<{ name: string }>(
      "select datname as name from pg_database where datallowconn order by datname <> 'repmgr', datistemplate",
    ),
  );
  for (const { name } of databases.rows) {
    const nodes = await withSuperuser(directory, { ...login, dbname: name }, async ({ client }) => {
      await client.query('set search_path = pg_catalog');
      const { rows } = await client.query<{ schema: string }>(
        "select n.nspname as schema from pg_extension e join pg_namespace n on n.oid = e.extnamespace where e.extname = 'repmgr'",
      );
      if (rows[0] === undefined) return null;
      return (await client.query<RepmgrNode>(nodesSql(pg.escapeIdentifier(rows[0].schema)))).rows;
    });
    if (nodes !== null) return nodes;
  }
  return [];
}
