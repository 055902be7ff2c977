/** The server's user may not write beside the data directory, as with a mount point. */

import assert from 'node:assert/strict';
import { chmodSync, existsSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { ownerFor } from '../../../src/host/machine/owner.js';
import { withRightsOfAsync } from '../../../src/process/change-user.js';
import { rewindTo } from '../../../src/process/copy/rewind.js';
import { readUnfinished, unfinishedPaths } from '../../../src/process/copy/unfinished-data.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
before(async () => {
  await servers.create(['n1', 'n2']);
  await servers.untilStreaming('n2');
});
after(() => servers.remove());

test("the source's epoch stays known after pg_rewind has removed the marker", async () => {
  const [old, next] = [servers.master, servers.get('n2')];
  await next.query('select pg_promote()');
  await old.query('create table only_here ()');
  await old.stop();
  const { dataDirectory } = old;
  const parent = dirname(dataDirectory);
  // This holds the moment at which a power cut would leave the data without a marker.
  const program = join(parent, 'slow-rewind');
  writeFileSync(program, `#!/bin/sh\n'${join(installation.binDirectory, 'pg_rewind')}' "$@" && sleep 1\n`, {
    mode: 0o755,
  });
  const epochs = new Set<number | undefined>();
  const timer = setInterval(() => {
    if (
      existsSync(join(dataDirectory, 'backup_label')) &&
      !unfinishedPaths(dataDirectory).some(existsSync) &&
      epochs.size === 0
    )
      epochs.add(readUnfinished(dataDirectory)?.epoch);
  }, 1);
  chmodSync(parent, 0o500);
  const outcome = await withRightsOfAsync(ownerFor(dataDirectory), () =>
    rewindTo({ source: next.conninfo(), dataDirectory, program, epoch: 7 }),
  ).finally(() => {
    clearInterval(timer);
    chmodSync(parent, 0o700);
  });
  assert.equal(outcome.kind, 'rewound', JSON.stringify(outcome));
  assert.deepEqual([...epochs], [7]);
  assert.equal(readUnfinished(dataDirectory), null);
  assert.deepEqual(
    readdirSync(dataDirectory).filter((name) => name.includes('rewinding')),
    [],
  );
});
