/** The defaults for a host or port that a node's conninfo leaves out. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { addressOf } from '../../../src/core/detection/suspicion.js';
import { defaultSocketFolder, wholeConninfo } from '../../../src/postgres/client/node-address.js';
import { type RegistryJson, registryOf } from '../../../src/postgres/voting/observation.js';

afterEach(() => {
  for (const name of ['PGHOST', 'PGPORT', 'PGSERVICEFILE']) delete process.env[name];
});

test('a missing host or port gets libpq’s default, regardless of PGHOST and PGPORT', () => {
  process.env['PGHOST'] = 'elsewhere';
  process.env['PGPORT'] = '6000';
  const folder = defaultSocketFolder('6444');
  for (const conninfo of ['port=6444 user=u', "host='' port=6444 user=u", 'postgresql://u@:6444'])
    assert.deepEqual(addressOf(wholeConninfo(conninfo)), { host: folder, port: 6444 }, conninfo);
  for (const conninfo of [
    'host=10.0.0.1 user=u',
    "host=10.0.0.1 port='' user=u",
    'postgresql://u@10.0.0.1/db',
  ])
    assert.match(wholeConninfo(conninfo), /\bport=5432\b/, conninfo);
});

test('a conninfo that is complete, invalid or names an unknown service is unchanged', () => {
  for (const conninfo of [
    'host=h port=1',
    'hostaddr=10.0.0.1 port=1',
    'postgresql://u:p%20w@[::1]:1/db',
    'service=cluster',
    'host=h port',
  ])
    assert.equal(wholeConninfo(conninfo), conninfo);
});

test('the defaults apply to every registered node, and passwords are preserved', () => {
  const node = { name: 'n1', kind: 'node', seqno: 1, database: 'db' } as const;
  const conninfo = "port=6444 password='a \\' b'";
  const json = { systemIdentifier: '1', nodes: [{ ...node, conninfo }], voters: [{ ...node, conninfo }] };
  const registry = registryOf(json as unknown as RegistryJson);
  const [read] = registry?.nodes ?? [];
  assert.equal(read?.conninfo, `${conninfo} host=${defaultSocketFolder('6444')}`);
  assert.deepEqual(registry?.voters, registry?.nodes);
});

test('a service’s address is expanded, and remembered while the service file is missing', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-service-'));
  process.env['PGSERVICEFILE'] = join(folder, 'services');
  try {
    writeFileSync(join(folder, 'services'), '[n1]\nhost=a\nport=6\npassword=geheim\n');
    assert.equal(wholeConninfo('service=n1'), 'service=n1 host=a port=6');
  } finally {
    rmSync(folder, { recursive: true });
  }
  assert.equal(wholeConninfo('service=n1 port=7'), 'service=n1 port=7 host=a');
});
