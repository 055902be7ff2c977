/** Finds the master for the commands that run on a node's host, and asks it single values. */
import type pg from 'pg';
import { withSession } from '../../cluster/connection/session.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { findMaster, knownNodes } from '../../process/known-nodes.js';
import { workerLogin } from '../../process/worker-login.js';

interface LocalNode {
  readonly dataDirectory: string;
  readonly nodeName: string;
  /** Default: the login of the worker. */
  readonly login?: string | undefined;
}

const answerTimeoutMs = 10_000;

export async function ask(client: pg.Client, sql: string, ...values: string[]): Promise<unknown> {
  return Object.values((await queryWithTimeout(client, sql, values, answerTimeoutMs)).rows[0] ?? {})[0];
}

/** Also finds the master while this node's server is down. */
export async function masterConninfo({ dataDirectory, login, nodeName }: LocalNode): Promise<string> {
  return withSession(login ?? workerLogin(dataDirectory), async ({ client, conninfo }) => {
    if ((await ask(client, 'select pg_is_in_recovery()')) === false) return conninfo;
    const found = await ask(client, 'select conninfo from pgkeeper.node_info where is_master');
    if (typeof found !== 'string') throw new Error('the registry has no master');
    return found;
  }).catch((error: unknown) =>
    findMaster(knownNodes(dataDirectory), nodeName).then(
      ({ conninfo }) => conninfo,
      () => Promise.reject(error),
    ),
  );
}
