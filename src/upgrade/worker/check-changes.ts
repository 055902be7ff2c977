/**
 * Names the objects that the new version refuses, or treats in another way. pg_upgrade's own check finds some of
 * them too, but it needs a superuser's login, and it stops at the first kind.
 */
import type pg from 'pg';
import { formatFirstItems } from '../../cluster/diagnosis/moves/loss.js';
import { conflictSlot, since } from '../../core/formats/postgres-versions.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import type { Workspace } from '../host/private-server.js';
import type { Login } from '../host/superuser-login.js';
import { queryAsSuperuser } from '../host/superuser-query.js';
import type { Use } from './database-uses.js';

export interface Versions {
  readonly from: number;
  readonly to: number;
}

const crosses = ({ from, to }: Versions, major: number): boolean => from < major && major <= to;

const lineBreaksSql = `select kind, name from (select 'database', datname from pg_database
    union all select 'role', rolname from pg_roles union all select 'tablespace', spcname from pg_tablespace) one (kind, name)
  where name ~ '[\\r\\n]' order by 1, 2`;

const encodingsSql =
  'select datname as name, pg_encoding_to_char(encoding) as encoding from pg_database order by 1';

const reservedSlotSql = `select slot_name as name from pg_replication_slots
  where slot_name = '${conflictSlot}' and slot_type = 'logical' and not temporary`;

/** `old` is a session on the running server, and `fresh` one on the scratch server. */
export async function refusedObjects(
  old: pg.Client,
  fresh: pg.Client,
  versions: Versions,
  uses: readonly Use[],
): Promise<readonly string[]> {
  const { from, to } = versions;
  const problems: string[] = [];
  // No version of pg_upgrade can pass such a database to pg_dump.
  for (const { kind, name } of await queryRows<{ kind: string; name: string }>(old, lineBreaksSql))
    if (kind === 'database' || to >= since.namesWithoutLineBreaks)
      problems.push(`the name of the ${kind} ${JSON.stringify(name)} has a line break; rename the ${kind}`);
  for (const { name, encoding } of await queryRows<{ name: string; encoding: string }>(old, encodingsSql))
    if ((await queryRows(fresh, 'select where pg_char_to_encoding($1) < 0', [encoding])).length > 0)
      problems.push(
        `PostgreSQL ${to} lacks the encoding ${encoding} of the database ${name}; dump that database, and restore it with another encoding`,
      );
  if (from >= since.upgradeKeepsLogicalSlots && crosses(versions, since.conflictDetectionSlot))
    for (const { name } of await queryRows<{ name: string }>(old, reservedSlotSql))
      problems.push(
        `PostgreSQL ${to} reserves the name of the slot "${name}"; give its consumer another slot, and drop this one`,
      );
  for (const { database, gistInetIndexes: indexes } of to >= since.upgradeRefusesGistInet ? uses : [])
    if (indexes.length > 0)
      problems.push(
        `PostgreSQL ${to} refuses btree_gist's indexes on inet and cidr, and the database ${database} has ${formatFirstItems(indexes)}; create each again with the operator class inet_ops, and drop the old one`,
      );
  return problems;
}

/** No restore reads a function's body, so such a function fails or differs only when it is called. */
export function functionWarnings(versions: Versions, uses: readonly Use[]): readonly string[] {
  const changes = [
    [
      since.onlyStandardStrings,
      'nonStandardStrings',
      'refuses to set escape_string_warning, or to turn standard_conforming_strings off',
    ],
    [
      since.emptyJsonArray,
      'jsonArrays',
      'returns [] instead of null for json_array() of a query without rows',
    ],
  ] as const;
  return changes
    .filter(([major]) => crosses(versions, major))
    .flatMap(([, kind, change]) =>
      uses
        .filter(({ bodies }) => bodies[kind].length > 0)
        .map(
          ({ database, bodies }) =>
            `PostgreSQL ${versions.to} ${change}; in the database ${database}, review the body of ${formatFirstItems(bodies[kind])}`,
        ),
    );
}

const md5Sql = `select coalesce(json_agg(rolname order by rolname), '[]') from pg_authid where rolcanlogin and rolpassword ^@ 'md5'`;

export async function passwordWarnings(
  workspace: Workspace,
  logins: readonly Login[],
  versions: Versions,
): Promise<readonly string[]> {
  if (!crosses(versions, since.md5LoginWarnings)) return [];
  const roles = await queryAsSuperuser<string[]>(workspace, logins, { database: 'template1', sql: md5Sql });
  if (roles === null || roles.length === 0) return [];
  return [
    `PostgreSQL ${versions.to} warns at each login with an MD5 password; set the password of ${formatFirstItems(roles)} again with password_encryption = scram-sha-256`,
  ];
}
