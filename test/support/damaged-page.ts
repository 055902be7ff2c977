/** Gives one page of a running server a wrong checksum. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestServer } from '../../src/testbed/server.js';

/** Returns a function that repairs the page. The server needs data checksums. */
export async function damagePage(server: TestServer): Promise<() => void> {
  await server.query(
    'drop table if exists rotten; create table rotten with (autovacuum_enabled = off) as select 1',
  );
  await server.query('checkpoint');
  const [row] = await server.query(`select pg_relation_filepath('rotten') as path`);
  const file = join(server.dataDirectory, row?.['path']);
  const intact = readFileSync(file);
  writeFileSync(file, Buffer.from(intact).fill(7, 4000, 4010));
  return () => writeFileSync(file, intact);
}
