/** Examines the source server for anything that would break the copy or the standby. */

import type pg from 'pg';
import { withOwnPassword } from '../../cluster/connection/connection-options.js';
import { failureText } from '../../cluster/connection/failure-text.js';
import { connectTimeoutMs, type Session } from '../../cluster/connection/session.js';
import { refuseUnknownServer } from '../../cluster/requests/known-version.js';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { forLibpqOf } from '../../core/formats/login-demands.js';
import { parseTarget, queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import { lastValue } from '../../process/configuration-file.js';
import { readCopySize } from '../../process/copy/copy-source.js';
import { standbyLimits } from '../../process/standby-limits.js';
import { visibleSettingSql } from '../../settings/server-source.js';
import type { CommandFailure } from '../../terminal/exit-codes.js';
import { refused } from '../../terminal/exit-codes.js';
import type { Refusals } from '../../terminal/refusals.js';
import { oneLine } from '../../text/one-line.js';
import type { Limit, SourceSetting } from './limits.js';
import type { CloneTarget } from './target.js';

export interface CloneSource {
  readonly conninfo: string;
  readonly major: number;
  readonly systemIdentifier: string;
  readonly inRecovery: boolean;
  /**
   * If the source is a standby: the conninfo of the master in its registry, which the copy will follow. Null
   * if there is none, or if it cannot be read.
   */
  readonly master: string | null;
  /** Whether postgresql.conf is inside the data directory. Null if this role cannot see the paths. */
  readonly configInside: boolean | null;
  readonly bytes: number | null;
  readonly limits: readonly Limit[];
  readonly listening: SourceSetting<string>;
  /** This host's address as the source sees it. Null over a Unix socket. */
  readonly ownAddress: string | null;
  /** Its pg_keeper.clone_command, or ''. */
  readonly cloneCommand: string;
}

/**
 * The copy streams from the master, whichever server was copied. With --slot it streams from the source,
 * which has that slot.
 */
export function upstreamOf({ conninfo, master }: CloneSource, slot: string | null): string {
  return slot === null && master !== null ? master : conninfo;
}

/**
 * Combines the address of `upstream` with the credentials for the source, including a password from the
 * environment.
 */
export function primaryConninfo(
  { conninfo, major }: Pick<CloneSource, 'conninfo' | 'major'>,
  upstream: string,
  name: string,
): string {
  const { user, database } = parseTarget(conninfo);
  const { host, port } = parseTarget(upstream);
  return withKeywords(forLibpqOf(major, withOwnPassword(conninfo)), {
    host,
    port: String(port),
    user,
    dbname: database,
    hostaddr: keywordOf(upstream, 'hostaddr') ?? null,
    target_session_attrs: null,
    application_name: name,
  });
}

/** Without a usable pg_control, as in half a copy, data that are configured as a node count as one. */
export function isOldNode({ systemIdentifier }: CloneSource, target: CloneTarget): boolean {
  return target.systemIdentifier === null
    ? !target.isEmpty && lastValue(target.entries, 'pg_keeper.node_name') !== undefined
    : target.systemIdentifier === systemIdentifier;
}

/**
 * A configuration outside the data directory is always kept. So is that of a rebuilt node of this cluster,
 * for its port and pg_hba.conf. That of an unrelated server is discarded.
 */
export function keepsConfiguration(source: CloneSource, target: CloneTarget): boolean {
  return target.configFile !== null || isOldNode(source, target);
}

interface Facts {
  readonly version: number;
  readonly standby: boolean;
  readonly wal_level: string;
  readonly senders: number;
  readonly used: number;
  readonly may: boolean;
  readonly user: string;
  readonly name_is_streaming: boolean;
  readonly slot_in_use: boolean;
  readonly own_name: string | null;
  readonly config_inside: boolean | null;
  readonly limits: readonly Limit[];
  readonly listening: SourceSetting<string>;
  readonly own_address: string | null;
  readonly clone_command: string;
}

const factsSql = `
select current_setting('server_version_num')::int as version,
  pg_is_in_recovery() as standby,
  current_setting('wal_level') as wal_level,
  current_setting('max_wal_senders')::int as senders,
  (select count(*)::int from pg_stat_activity where backend_type = 'walsender') as used,
  (select rolreplication or rolsuper from pg_roles where rolname = current_user) as may,
  current_user as user,
  exists (select from pg_stat_replication where application_name = $1) as name_is_streaming,
  exists (select from pg_replication_slots where slot_name = $2 and active) as slot_in_use,
  nullif(current_setting('pg_keeper.node_name', true), '') as own_name,
  (select c.setting like d.setting || '/%' from pg_settings c, pg_settings d
    where c.name = 'config_file' and d.name = 'data_directory') as config_inside,
  (select json_agg(json_build_object('name', s.name, 'value', s.setting::int, 'initial', s.boot_val::int,
      'copied', coalesce(s.sourcefile like '%/postgresql.auto.conf', false)) order by s.name)
    from pg_settings s where s.name = any($3)) as limits,
  (select json_build_object('name', s.name, 'value', s.setting, 'initial', s.boot_val,
      'copied', coalesce(s.sourcefile like '%/postgresql.auto.conf', false))
    from pg_settings s where s.name = 'listen_addresses') as listening,
  coalesce(${visibleSettingSql("'clone_command'")}, '') as clone_command,
  host(inet_client_addr()) as own_address`;

const timeoutMs = 10_000;
/** pg_basebackup takes one connection for the files and one for the WAL. */
const sendersOfCopy = 2;

/**
 * Defaults the database to postgres, because none may be named after the user. Only the preliminary queries
 * need a database; the copy does not.
 */
export function withDatabase(conninfo: string): string {
  return conninfo.includes('dbname') || process.env['PGDATABASE'] || conninfo.includes('://')
    ? conninfo
    : withKeywords(conninfo, { dbname: 'postgres' });
}

export function slotInUse(slot: string): CommandFailure {
  return refused(`the slot "${slot}" is in use there`, ['Give another one with --slot.']);
}

/** Adds failed preconditions to `found`. The result must not be used if there are any. */
export async function cloneSource(
  { client, conninfo }: Session,
  name: string | null,
  slot: string | null,
  found: Refusals,
): Promise<CloneSource> {
  await refuseUnknownServer(client, 'the source');
  const { rows } = await queryWithTimeout(client, factsSql, [name, slot, standbyLimits], timeoutMs);
  const facts = rows[0] as Facts;
  const mayCopy = refuseRights(facts, found);
  if (name !== null && facts.own_name === name)
    found.add(refused(`the source itself is "${name}"`, ['Give this node another name with --name.']));
  if (facts.name_is_streaming)
    found.add(
      refused(`another standby streams as "${name}" already`, [
        'Give this node another name with --name, or stop that one.',
      ]),
    );
  if (slot !== null && facts.slot_in_use) found.add(slotInUse(slot));
  const systemIdentifier = mayCopy ? await found.gather(() => identify(conninfo, facts.user)) : null;
  return {
    conninfo,
    major: Math.floor(facts.version / 10_000),
    systemIdentifier: systemIdentifier ?? '',
    inRecovery: facts.standby,
    master: facts.standby ? await masterOf(client) : null,
    configInside: facts.config_inside,
    bytes: await readCopySize(client),
    limits: facts.limits,
    listening: facts.listening,
    ownAddress: facts.own_address,
    cloneCommand: facts.clone_command,
  };
}

/** True if the source's settings and the role's rights allow a copy. */
function refuseRights(facts: Facts, found: Refusals): boolean {
  const before = found.count;
  if (!facts.may)
    found.add(
      refused(`the role "${facts.user}" may not copy that server: it needs REPLICATION`, [
        `On the master: ALTER ROLE "${facts.user}" REPLICATION;`,
      ]),
    );
  if (facts.wal_level === 'minimal')
    found.add(
      refused('wal_level is minimal there', ['Set wal_level = replica on the master and restart it.']),
    );
  if (facts.senders - facts.used < sendersOfCopy)
    found.add(
      refused(
        `max_wal_senders is ${facts.senders} there and ${facts.used} are taken: a copy needs ${sendersOfCopy}`,
        [
          'Raise max_wal_senders there and restart it. In a cluster, use pgkeeper set and pgkeeper restart --pending.',
        ],
      ),
    );
  return found.count === before;
}

/** Reads the system identifier over a replication connection, which pg_hba.conf treats separately. */
export async function identify(conninfo: string, user: string): Promise<string> {
  try {
    return await withClient(
      conninfo,
      {
        applicationName: 'pgkeeper clone',
        connectTimeoutMs: connectTimeoutMs(conninfo),
        replication: true,
      },
      async (client) => {
        const { rows } = await queryWithTimeout(client, 'IDENTIFY_SYSTEM', [], timeoutMs);
        return (rows[0] as { readonly systemid: string }).systemid;
      },
    );
  } catch (error) {
    const { host, port } = parseTarget(conninfo);
    const reason = oneLine(failureText(classifyFailure(error)));
    throw refused(
      `${host}:${port} refuses a replication connection as "${user}": ${reason}`,
      // The file's name is the same in every language.
      reason.includes('pg_hba.conf')
        ? [`pg_hba.conf there needs a line like: host replication ${user} THIS_HOST/32 md5`]
        : [],
    );
  }
}

async function masterOf(client: pg.Client): Promise<string | null> {
  try {
    const { rows } = await client.query<{ conninfo: string }>(
      'select conninfo from pgkeeper.node_info where is_master',
    );
    return rows[0]?.conninfo ?? null;
  } catch {
    return null;
  }
}
