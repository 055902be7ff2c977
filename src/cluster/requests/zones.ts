/** Stores zones in the registry. Each function needs a session on the master. */
import type pg from 'pg';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { callSqlFunction } from '../connection/call.js';

/** Returns false if nothing had to change. */
export function setZone(client: pg.Client, name: string, zone: string | null): Promise<boolean> {
  return callSqlFunction(client, 'select pgkeeper.set_zone($1, $2) as done', [name, zone]);
}

/** One transaction registers the voter and stores its zone, so that it never votes without it. */
export async function addVoter(
  client: pg.Client,
  kind: 'node' | 'witness',
  { name, zone }: { readonly name: string; readonly zone?: string | undefined },
  conninfo: string,
): Promise<void> {
  await refuseZone(client, name, zone, kind === 'node');
  const add = `select pgkeeper.add_${kind}($1, $2) as done`;
  if (zone === undefined) {
    await callSqlFunction(client, add, [name, conninfo]);
    const sql = `select n ->> 'zone' as zone from pgkeeper.cluster_state, jsonb_array_elements(nodes) n where n ->> 'name' = $1`;
    const [kept] = (await client.query(sql, [name]).catch(() => ({ rows: [] }))).rows;
    if (kept?.zone)
      printStderr(
        `${name} keeps its former zone ${kept.zone}; if it has moved, correct that with pgkeeper zone`,
      );
    return;
  }
  await callSqlFunction(client, `${add}, pgkeeper.set_zone($1, $3)`, [name, conninfo, zone]);
  await printZones(client);
}

/** Lists every zone with its servers, so that a mistyped name shows. The change is made, so this never rejects. */
export async function printZones(client: pg.Client): Promise<void> {
  const sql = `select format('%s (%s)', zone, string_agg(name, ', ' order by name)) as text
    from pgkeeper.zones group by zone order by zone`;
  const { rows } = await client.query<{ text: string }>(sql).catch(() => ({ rows: [] }));
  if (rows.length > 0) printStderr(`zones: ${rows.map(({ text }) => text).join(', ')}`);
}

const otherSpellingSql = `select zone from pgkeeper.zones
  where name <> $1 and zone <> $2 and lower(zone collate "C") = lower($2 collate "C")`;

/** Throws what the registration would throw because of the zone, or because there is none. It changes nothing. */
export async function refuseZone(
  client: pg.Client,
  name: string,
  zone: string | undefined,
  isNode: boolean,
): Promise<void> {
  const hasTableSql = `select count(*) > 0 as done from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where n.nspname = 'pgkeeper' and c.relname = 'zones'`;
  if (!(await callSqlFunction(client, hasTableSql))) {
    if (zone === undefined) return;
    throw refused('--zone needs the SQL objects of release 0.5.0', ['Upgrade them first: pgkeeper migrate']);
  }
  if (zone !== undefined) {
    const [other] = (await client.query<{ zone: string }>(otherSpellingSql, [name, zone])).rows;
    if (other !== undefined)
      throw wrongUsage(`--zone ${zone} differs from the zone ${other.zone} only in case`, [
        `Write ${other.zone}, or choose a name that is clearly another one.`,
      ]);
  }
  // A server that joins again keeps its zone.
  const sql = `select pgkeeper.refuse_one_zone($1, coalesce($2, (select zone from pgkeeper.zones where name = $1)), true)`;
  if (isNode) await callSqlFunction(client, sql, [name, zone ?? null]);
}
