/** `pgkeeper uninstall`: saves the registry and its events before they are removed, and finds what stays elsewhere. */

import { type FileHandle, open, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import pg from 'pg';
import { isRoot, type ServerOwner } from '../../host/machine/owner.js';
import { authorityRemoval } from '../../postgres/upkeep/authority.js';
import { poolLoginRemoval, readPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { withRightsOfAsync } from '../../process/change-user.js';
import { flushAsync } from '../../process/files/durable-async.js';

const rowsAtOnce = 2000;

export function savedRegistryIn(dataDirectory: string, now = new Date()): string {
  return join(dataDirectory, `pgkeeper-registry-${now.toISOString().replace(/[-:.]/g, '')}.json`);
}

/** The file has the conninfos, so only the owner may read it. The owner creates it, and no link is followed. */
export async function saveRegistry(client: pg.Client, owner: ServerOwner, path: string): Promise<void> {
  const file = await withRightsOfAsync(owner, () => open(path, 'wx', 0o600));
  try {
    if (isRoot()) await file.chown(owner.uid, owner.gid);
    await client.query('begin isolation level repeatable read');
    await writeTables(client, file);
    await client.query('commit');
    await file.sync();
    await flushAsync(dirname(path));
  } catch (error) {
    await withRightsOfAsync(owner, () => rm(path, { force: true }));
    throw error;
  } finally {
    await file.close();
  }
}

/** One JSON object with an array of rows for each table. A cursor bounds the memory for years of events. */
async function writeTables(client: pg.Client, file: FileHandle): Promise<void> {
  const { rows: tables } = await client.query<{ name: string }>(
    "select tablename as name from pg_tables where schemaname = 'pgkeeper' order by 1",
  );
  await file.appendFile('{');
  for (const [index, { name }] of tables.entries()) {
    await file.appendFile(`${index === 0 ? '' : ','}\n${JSON.stringify(name)}: [`);
    await client.query(`declare saved cursor for
      select row_to_json(t)::text as json from pgkeeper.${pg.escapeIdentifier(name)} t
      ${name === 'events' ? 'order by id' : ''}`);
    for (let separator = '\n'; ; separator = ',\n') {
      const { rows } = await client.query<{ json: string }>(`fetch ${rowsAtOnce} from saved`);
      if (rows.length === 0) break;
      await file.appendFile(separator + rows.map(({ json }) => json).join(',\n'));
    }
    await client.query('close saved');
    await file.appendFile('\n]');
  }
  await file.appendFile('\n}\n');
}

/** What stays on each witness, with the statement that removes it. */
export async function witnessLeftovers(client: pg.Client): Promise<readonly string[]> {
  const { rows } = await client.query<{ name: string; database: string; identifier: string }>(
    `select n ->> 'name' as name, n ->> 'database' as database, s.system_identifier::text as identifier
     from pgkeeper.cluster_state c, jsonb_array_elements(c.nodes) n, pg_control_system() s
     where n ->> 'kind' = 'witness'`,
  );
  return rows.map(
    ({ name, database, identifier }) =>
      `the witness ${name} keeps its role, and the table pgkeeper_witness.kept with a copy of the conninfos. ` +
      `When all workers have stopped, run in its database ${database}: ` +
      `DELETE FROM pgkeeper_witness.kept WHERE system_identifier = '${identifier}'`,
  );
}

/** A running pool still checks its clients' passwords with these objects. */
export async function poolLeftovers(client: pg.Client): Promise<readonly string[]> {
  if ((await readPoolPassword(client)) === undefined) return [];
  return [
    "the pools of pgkeeper stop working when this server restarts without the module pg_keeper. Before that, give their applications the server's own address",
    `the login of the pools stays. When no PgBouncer uses it, run: ${poolLoginRemoval} ${authorityRemoval}`,
  ];
}
