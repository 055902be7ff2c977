/** A client session on an address that leads to one of several nodes. */
import pg from 'pg';
import { discardClient } from '../../src/postgres/client/connect.js';
import type { Address } from './http-client.js';

export async function connectTo({ host, port }: Address, timeoutMs = 30_000): Promise<pg.Client> {
  const client = new pg.Client({
    host,
    port,
    user: 'postgres',
    database: 'postgres',
    connectionTimeoutMillis: timeoutMs,
  });
  client.on('error', () => undefined);
  await client.connect();
  return client;
}

export async function nodeOf(client: pg.Client): Promise<string> {
  const { rows } = await client.query<{ name: string }>(
    `select current_setting('pg_keeper.node_name') as name`,
  );
  return rows[0]?.name ?? '';
}

/** The name of the node that a new connection reaches. */
export async function nodeAt(address: Address, timeoutMs?: number): Promise<string> {
  const client = await connectTo(address, timeoutMs);
  return nodeOf(client).finally(() => discardClient(client));
}
