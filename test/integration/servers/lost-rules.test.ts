/** The advice of `check` for a pg_hba.conf that a configuration manager has replaced. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { ruleFindings } from '../../../src/check/missing/rules.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
after(() => servers.remove());

test('the printed lines also admit the addresses from which nobody is connected', async (context) => {
  await servers.create(['n1']);
  const { master } = servers;
  await servers.add('n1', master.conninfo());
  await master.query(`set session_replication_role = replica;
    insert into pgkeeper.node_info (name, conninfo) values ('n2', 'host=127.0.0.2 user=postgres')`);
  const client = await master.connect();
  context.after(() => client.end());
  const findingsWith = (rules: readonly string[]) => {
    writeFileSync(join(master.dataDirectory, 'pg_hba.conf'), `${rules.join('\n')}\nlocal all all trust\n`);
    return ruleFindings(client, 'n1', master.dataDirectory);
  };
  const lines = (await findingsWith([]))[0]?.fix?.split('\n').slice(1) ?? [];
  assert.deepEqual(lines.toSorted(), [
    'host all postgres 127.0.0.1/32 scram-sha-256',
    'host all postgres 127.0.0.2/32 scram-sha-256',
    'host replication postgres 127.0.0.1/32 scram-sha-256',
    'host replication postgres 127.0.0.2/32 scram-sha-256',
  ]);
  assert.deepEqual(await findingsWith(lines), []);
});
