/** A host loses power while its server is rewound, and boots without `fence-after-boot`. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { rewindTo } from '../../src/process/copy/rewind.js';
import { installation, RegistryServers } from '../support/registry-servers.js';

const servers = new RegistryServers();
before(async () => {
  await servers.create(['n1', 'n2']);
  await servers.untilStreaming('n2');
});
after(() => servers.remove());

test('at no moment of a rewind could the server start as a master', async () => {
  const [old, next] = [servers.master, servers.get('n2')];
  await next.query('select pg_promote()');
  await old.query('create table only_here ()');
  await old.stop();
  const { dataDirectory } = old;
  const seen = new Set<boolean>();
  const looks = setInterval(() => {
    // From here on the data are whole enough for a start.
    if (existsSync(join(dataDirectory, 'backup_label')))
      seen.add(existsSync(join(dataDirectory, 'standby.signal')));
  }, 1);
  const program = join(installation.binDirectory, 'pg_rewind');
  const outcome = await rewindTo({ source: next.conninfo(), dataDirectory, program }).finally(() =>
    clearInterval(looks),
  );
  assert.equal(outcome.kind, 'rewound');
  assert.ok(!seen.has(false), 'standby.signal is there all the while');
});
