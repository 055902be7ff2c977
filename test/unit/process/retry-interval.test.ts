/** The short wal_retrieve_retry_interval of an election does not outlast a rejoin. */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { shortRetryInterval } from '../../../src/postgres/voting/observation.js';
import { createServerControl } from '../../../src/process/server-control.js';

test("a rejoined server loses the retry interval of its promotion, and keeps the operator's", (t) => {
  const data = mkdtempSync(join(tmpdir(), 'pgkeeper-retry-'));
  t.after(() => rmSync(data, { recursive: true, force: true }));
  const control = createServerControl({
    dataDirectory: () => data,
    binDirectory: () => data,
    startCommand: () => '',
    stopCommand: () => '',
  });
  const afterRejoin = (interval: string) => {
    const path = join(data, 'postgresql.auto.conf');
    writeFileSync(path, `wal_retrieve_retry_interval = '${interval}'\n`);
    control.markStandbyOf('host=n2', '');
    return /wal_retrieve_retry_interval = '(.*)'/.exec(readFileSync(path, 'utf8'))?.[1];
  };
  assert.equal(afterRejoin(shortRetryInterval), undefined);
  assert.equal(afterRejoin('2s'), '2s');
});
