/** Takes the old cluster out of the databases of a recovered backup, and makes the registry ready for a first node. */

import type pg from 'pg';
import { type Session, withSession } from '../../cluster/connection/session.js';
import { parseConninfo, withKeywords } from '../../core/formats/conninfo.js';
import type { Login } from '../../host/machine/superuser.js';
import { canReadSettings, readStoredSettings } from '../../postgres/registry/cluster-settings.js';
import { canReadHba, readStoredRules } from '../../postgres/registry/hba.js';
import { installedSchema } from '../../postgres/registry/schema-version.js';
import type { KnownNode } from '../../process/known-nodes.js';
import { textOfBytes } from '../../process/raw-text.js';
import type { SetLine } from '../../settings/cluster/set-file.js';
import type { SharedRules } from '../../settings/hba/shared-block.js';
import { readMasterFacts } from '../../setup/init/facts.js';
import { createRegistry } from '../../setup/init/init.js';
import type { OldNode } from '../../setup/init/join-commands.js';
import { refused } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import {
  type DisconnectedServer,
  disconnectForeignServers,
  type ForeignServer,
  readForeignServers,
} from './foreign-servers.js';
import { isOfOldNode, reachesOutside, type Subscription } from './isolation.js';
import { readLostChoices } from './lost-choices.js';

export interface RestoredRegistry {
  /** The database of the registry. */
  readonly dbname: string;
  /** The rows of `pgkeeper set` at the end of recovery, with those that have been removed since. */
  readonly stored: readonly SetLine[];
  readonly rules: SharedRules | null;
  readonly subscriptions: readonly Subscription[];
  /** A record of release 0.9.0 lacks this. */
  readonly disconnectedServers?: readonly DisconnectedServer[];
  /** Those that stay connected. A record of release 0.4.0 lacks this. */
  readonly foreignServers?: readonly ForeignServer[];
  /** A record of release 0.8.0 lacks this and `oldAddresses`. */
  readonly oldNodes?: readonly OldNode[];
  /** The same nodes, with their conninfos. Those have no password. */
  readonly oldAddresses?: readonly KnownNode[];
  /** The old cluster had standbys, and its commits were not meant to wait for them. A record of release 0.9.0 lacks this. */
  readonly wasAsynchronous?: boolean;
  readonly hasChecksums: boolean;
  readonly notes: readonly string[];
}

type ConninfoOf = (dbname: string) => string;

/** `isCopy`: the old cluster may go on, so the foreign servers are its own. */
export async function resetRegistry(
  conninfoOf: ConninfoOf,
  login: Login,
  password: string,
  isCopy: boolean,
): Promise<RestoredRegistry> {
  const { databases, subscriptions, prepared } = await withSession(
    conninfoOf('template1'),
    readAndDetach,
  ).catch(() => withSession(conninfoOf(login.dbname), readAndDetach));
  const found: string[] = [];
  const disconnectedServers: DisconnectedServer[] = [];
  const foreignServers: ForeignServer[] = [];
  const oldNodes: (OldNode & KnownNode)[] = [];
  const lost: string[] = [];
  const wishes: string[] = [];
  for (const name of databases)
    await withSession(conninfoOf(name), async ({ client }) => {
      if (isCopy) disconnectedServers.push(...(await disconnectForeignServers(client)));
      else foreignServers.push(...(await readForeignServers(client)));
      if (await removeMembers(client, lost, oldNodes, wishes)) found.push(name);
    });
  const dbname = found.includes(login.dbname) ? login.dbname : (found[0] ?? login.dbname);
  if (!databases.includes(dbname))
    throw refused(`the backup has no database ${dbname} for the registry`, [
      `Give one of these with -d: ${databases.join(', ')}`,
    ]);
  return withSession(conninfoOf(dbname), async (session) => {
    const { client } = session;
    const { schema, hasDblink, settings } = await readMasterFacts(client);
    if (schema.kind === 'foreign') throw refused(schema.detail, ['Give another database with -d.']);
    if (!hasDblink)
      throw refused('the extension dblink is not available', ["Install PostgreSQL's contrib package."]);
    const notes = [
      ...lost,
      ...(dbname === login.dbname
        ? []
        : [`the registry stays in the database ${dbname}, where the backup has it`]),
      ...(prepared === 0
        ? []
        : ['prepared transactions are open, and hold their locks; see pg_prepared_xacts']),
      ...(schema.kind === 'extension' ? await updateExtension(client) : []),
    ];
    await createRegistry(session, { login, password });
    const stored = (await canReadSettings(client)) ? (await readStoredSettings(client)).rows : [];
    const dropped = stored.filter(({ name, value }) => reachesOutside(name) || isOfOldNode(name, value));
    await forgetSettings(
      client,
      dropped.map(({ name }) => name),
    );
    const row = (await canReadHba(client)) ? await readStoredRules(client, 'current') : null;
    const rules = row === null ? null : { text: textOfBytes(row.rules), setAt: row.setAt };
    return {
      dbname,
      stored,
      rules,
      subscriptions,
      disconnectedServers,
      foreignServers,
      oldNodes: oldNodes.map(({ name, zone }) => ({ name, zone })),
      oldAddresses: oldNodes.flatMap(({ name, conninfo }) =>
        parseConninfo(conninfo).kind === 'problem'
          ? []
          : { name, conninfo: withKeywords(conninfo, { password: null, sslpassword: null }) },
      ),
      notes,
      wasAsynchronous: oldNodes.length > 1 && wishes.every((wish) => wish === ''),
      hasChecksums: settings['data_checksums']?.setting === 'on',
    };
  });
}

/** Without a row, the workers leave a setting alone. */
export async function forgetSettings(client: pg.Client, names: readonly string[]): Promise<void> {
  if (await canReadSettings(client))
    await client.query('delete from pgkeeper.settings where name = any($1)', [names]);
}

interface Contents {
  readonly databases: readonly string[];
  readonly subscriptions: readonly Subscription[];
  readonly prepared: number;
}

const contentsSql = `select array(select datname::text from pg_database
    where datallowconn and datconnlimit <> -2 order by datistemplate, oid) as databases,
  (select count(*)::int from pg_prepared_xacts) as prepared,
  (select coalesce(json_agg(json_build_object('database', d.datname, 'name', quote_ident(s.subname),
      'slot', quote_literal(s.subslotname), 'wasEnabled', s.subenabled) order by s.oid), '[]')
    from pg_subscription s join pg_database d on d.oid = s.subdbid
    where s.subenabled or s.subslotname is not null) as subscriptions`;

/**
 * A subscription loses its slot too, or DROP SUBSCRIPTION would drop the old cluster's slot on the publisher.
 * The catalog is changed directly, because ALTER SUBSCRIPTION needs a session in a database that may allow none.
 */
async function readAndDetach({ client }: Session): Promise<Contents> {
  const { rows } = await client.query<Contents>(contentsSql);
  await client.query('update pg_subscription set subenabled = false, subslotname = null');
  return rows[0] as Contents;
}

const emptied =
  `node_info witness_info replica_info replication_hosts zones node_plan node_state requests lag_samples
  settings_trial backups backup_requests restore_tests`.split(/\s+/);

/** By table. The epoch stays, so that the events of the new cluster follow those of the old one. */
const resets: Readonly<Record<string, string>> = {
  ...Object.fromEntries(emptied.map((table) => [table, `delete from pgkeeper.${table}`])),
  hba: "delete from pgkeeper.hba where stage = 'trial'",
  cluster_plan: "update pgkeeper.cluster_plan set pause = 'off'",
  cluster_state: `update pgkeeper.cluster_state set master = null, system_identifier = null, promotion_id = null,
    promotions = '[]', voters = '[]', nodes = '[]', sync_wish = '', sync_members = '{}', sync_needed = 0, sync_wished = 0`,
};

/**
 * Works on the tables of every release. Returns the removed replicas, or null if this database has no registry.
 * Adds the notes on what is removed to `lost`, the nodes to `nodes`, and the list of synchronous standbys to `wishes`.
 */
async function removeMembers(
  client: pg.Client,
  lost: string[],
  nodes: (OldNode & KnownNode)[],
  wishes: string[],
): Promise<boolean> {
  // The owner of a database can create that schema. This superuser's session must not run its functions.
  const { rows } = await client.query<{ name: string }>(
    `select c.relname as name from pg_class c join pg_namespace n on n.oid = c.relnamespace
     join pg_roles r on r.oid = n.nspowner where n.nspname = 'pgkeeper' and c.relkind = 'r' and r.rolsuper`,
  );
  if (rows.length === 0) return false;
  const { kind } = await installedSchema(
    async (sql) => (await client.query<Record<string, unknown>>(sql)).rows,
  );
  if (kind !== 'extension' && kind !== 'migration') return false;
  lost.push(
    ...(await readLostChoices(
      client,
      rows.map(({ name }) => name),
    )),
  );
  const zone = rows.some(({ name }) => name === 'zones')
    ? '(select zone from pgkeeper.zones z where z.name = n.name)'
    : 'null';
  const nodesSql = `select name, conninfo, ${zone} as zone from pgkeeper.node_info n order by seqno`;
  nodes.push(...(await client.query<OldNode & KnownNode>(nodesSql)).rows);
  const state = await client.query<{ sync_wish: string }>('select sync_wish from pgkeeper.cluster_state');
  wishes.push(...state.rows.map((row) => row.sync_wish));
  const statements = rows.flatMap(({ name }) => (Object.hasOwn(resets, name) ? [resets[name]] : []));
  // The triggers would refuse these changes, which only a running cluster must be protected from.
  await client.query(['set session_replication_role = replica', ...statements].join('; '));
  return true;
}

/** Workers run with the objects of an older release too, so a failure is only a note. */
function updateExtension(client: pg.Client): Promise<readonly string[]> {
  return client.query('alter extension pg_keeper update').then(
    () => [],
    (error: unknown) => [`ALTER EXTENSION pg_keeper UPDATE failed; run it later: ${messageOf(error)}`],
  );
}
