/** What an application in a sandbox sees of an event: its errors, its longest wait, and lost rows. */

import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { until } from '../../src/testbed/until.js';
import { assertRowsPresent } from './safety.js';
import type { Sandbox } from './sandbox.js';

const program = fileURLToPath(new URL('./pool-client-main.js', import.meta.url));
const lanes = [0, 1, 2, 3];
let clients = 0;

/** Makes the application's role and table in the present database. */
export const applicationSql = `create role app login password 'app';
  create table pooled (id bigint primary key); grant insert on pooled to app`;

interface Transaction {
  readonly lane: number;
  readonly id: number;
  readonly began: number;
  readonly ended: number;
  readonly error?: string;
}

export interface Application {
  readonly box: Sandbox;
  readonly uri: string;
  /** Runs a query on the master. */
  readonly sql: (query: string) => Promise<string>;
}

/**
 * Runs `event` while the application writes, prints the figures, and returns the errors. Fails if an acknowledged row
 * is lost. `untilWritten` waits until every session commits again.
 */
export async function errorsDuring(
  context: TestContext,
  { box, uri, sql }: Application,
  event: (untilWritten: () => Promise<void>) => Promise<unknown>,
): Promise<readonly string[]> {
  clients += 1;
  const client = box.spawn(process.execPath, [program, uri, String(clients * 1e7)]);
  const closed = once(client, 'close');
  const all: Transaction[] = [];
  createInterface(client.stdout).on('line', (line) => all.push(JSON.parse(line)));
  const errors = (): string[] => all.flatMap(({ error }) => error ?? []);
  const untilWritten = async (): Promise<void> => {
    const count = all.length;
    const commits = (lane: number): boolean =>
      all.slice(count).filter((one) => one.lane === lane && one.error === undefined).length > 5;
    await until('every session commits', () => lanes.every(commits), 60_000).catch((error: unknown) => {
      throw new Error(`${error}; the last error: ${errors().at(-1)}`);
    });
  };
  let since: number;
  try {
    await untilWritten();
    since = all.at(-1)?.ended ?? 0;
    await event(untilWritten);
    await untilWritten();
  } finally {
    client.stdin.end();
    await closed;
  }

  const committed = all.filter(({ error }) => error === undefined);
  assertRowsPresent(committed, (await sql('select id from pooled')).split('\n'), uri);
  const longestMs = lanes
    .map((lane) =>
      committed.filter((one) => one.lane === lane && one.ended >= since).map(({ ended }) => ended),
    )
    .flatMap((times) => times.map((time, i) => time - (times[i - 1] ?? since)))
    .reduce((max, one) => Math.max(max, one), 0);
  context.diagnostic(
    `${committed.length} commits, ${errors().length} errors; longest wait of a session: ${Math.round(longestMs)} ms`,
  );
  return errors();
}
