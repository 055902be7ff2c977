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
  /** Waits for a row from another server than the first. */
  untilMasterChanged(): Promise<void>;
}

type Fault = (writes: Writes) => Promise<unknown>;

/** The times are in ms. */
export interface WriteRecord {
  readonly rows: number;
  readonly durationMs: number;
  readonly longestGapMs: number;
  /** For each change of master: the old one's last row and the new one's first, on the wall clock. */
  readonly changes: readonly { readonly from: number; readonly to: number }[];
}

/** Runs `fault` under a writing client, and waits until the release is whole. Fails if an acknowledged row is lost. */
export async function recordWrites(release: Release, fault: Fault): Promise<WriteRecord> {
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
  const untilMasterChanged = async (): Promise<void> => {
    const hasChanged = (): boolean => rows.at(-1)?.serverStart !== rows[0]?.serverStart;
    await until('another master acknowledges a row', hasChanged, 120_000);
  };
  let began: number;
  try {
    await untilWritten();
    began = now();
    await fault({ untilWritten, untilMasterChanged });
    await release.untilWhole();
    await untilWritten();
  } finally {
    client.stdin.end();
    await closed;
  }

  assertRowsPresent(rows, (await release.sql(`select id from ${writesTable}`)).split('\n'), release.name);
  assertNoOverlap(overlapOf(rows));
  const toWallClock = Date.now() - now();
  const changes = rows.flatMap((row, i) => {
    const before = rows[i - 1];
    return before === undefined || before.serverStart === row.serverStart
      ? []
      : [{ from: before.at + toWallClock, to: row.at + toWallClock }];
  });
  const ended = rows.at(-1)?.at ?? began;
  return {
    rows: rows.length,
    durationMs: ended - began,
    longestGapMs: longestSilence(rows, began, ended),
    changes,
  };
}

export function describeWrites({ rows, durationMs, longestGapMs, changes }: WriteRecord): string {
  const gaps = changes.map(({ from, to }) => Math.round(to - from));
  return (
    `${rows} rows in ${Math.round(durationMs / 1000)} s, none lost; longest time without writes: ` +
    `${Math.round(longestGapMs)} ms; at each change of master: [${gaps.join(', ')}] ms`
  );
}

/** `recordWrites` for a test. Prints the times, and returns how often the acknowledging server changed. */
export async function whileWriting(context: TestContext, release: Release, fault: Fault): Promise<number> {
  const record = await recordWrites(release, fault);
  context.diagnostic(describeWrites(record));
  return record.changes.length;
}
