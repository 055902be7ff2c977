/** A client on a release's Service for writes. It counts the acknowledged rows during a fault. */

import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { until } from '../../src/testbed/until.js';
import { type Acknowledged, overlapOf, writesTable } from '../../src/testbed/writer.js';
import { longestSilence } from './fault-record.js';
import type { Release } from './kubernetes-release.js';
import { assertNoOverlap, assertRowsPresent } from './safety.js';

const program = fileURLToPath(new URL('./client-beside-main.js', import.meta.url));
const now = (): number => Number(process.hrtime.bigint()) / 1e6;
let clients = 0;

export interface Writes {
  /** Waits for a row that was sent after this call. */
  untilWritten(): Promise<void>;
}

/**
 * Runs `fault` under a writing client, and waits until the release is whole. Fails if an acknowledged row is
 * lost, and prints the times. Returns how often the acknowledging server changed.
 */
export async function whileWriting(
  context: TestContext,
  release: Release,
  fault: (writes: Writes) => Promise<unknown>,
): Promise<number> {
  await release.sql(`create table if not exists ${writesTable} (id bigint primary key)`);
  clients += 1;
  const args = [program, 'service', await release.address(), '5432', String(clients), '1', '1'];
  const client = release.kubernetes.box.spawn(process.execPath, args, { PGPASSWORD: release.password });
  const closed = once(client, 'close');
  const rows: Acknowledged[] = [];
  createInterface(client.stdout).on('line', (line) => rows.push(JSON.parse(line)));
  const untilWritten = async (): Promise<void> => {
    const since = now();
    await until('a row is acknowledged', () => (rows.at(-1)?.sentAt ?? 0) > since, 120_000);
  };
  let began: number;
  try {
    await untilWritten();
    began = now();
    await fault({ untilWritten });
    await release.untilWhole();
    await untilWritten();
  } finally {
    client.stdin.end();
    await closed;
  }

  assertRowsPresent(rows, (await release.sql(`select id from ${writesTable}`)).split('\n'), release.name);
  assertNoOverlap(overlapOf(rows));
  const changes = rows.flatMap((row, i) => {
    const before = rows[i - 1];
    return before === undefined || before.serverStart === row.serverStart
      ? []
      : [Math.round(row.at - before.at)];
  });
  const ended = rows.at(-1)?.at ?? began;
  context.diagnostic(
    `${rows.length} rows in ${Math.round((ended - began) / 1000)} s, none lost; longest time without writes: ` +
      `${Math.round(longestSilence(rows, began, ended))} ms; at each change of master: [${changes.join(', ')}] ms`,
  );
  return changes.length;
}
