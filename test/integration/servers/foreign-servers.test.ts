/** A copy's foreign servers lead nowhere, and the printed statements connect them again. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { withSession } from '../../../src/cluster/connection/session.js';
import { disconnectForeignServers } from '../../../src/restore/recovery/foreign-servers.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
const run = (sql: string) => servers.master.query(sql);
const disconnect = () =>
  withSession(servers.master.conninfo(), ({ client }) => disconnectForeignServers(client));

before(() => servers.create(['n1']));
after(() => servers.remove());

test('of every kind of wrapper and address', async () => {
  const { port } = servers.master;
  const kinds = {
    "by host's name": `postgres_fdw options (host '127.0.0.1', port '${port}')`,
    by_address: `postgres_fdw options (hostaddr '127.0.0.1', port '${port}')`,
    of_other_wrapper: `other options (host '127.0.0.1', port '${port}')`,
  };
  await run(`create extension postgres_fdw; create table t (g int);
    create foreign data wrapper other handler postgres_fdw_handler`);
  for (const [name, kind] of Object.entries(kinds))
    await run(`create server "${name}" foreign data wrapper ${kind};
      create user mapping for current_user server "${name}";
      create foreign table "${name}" (g int) server "${name}" options (table_name 't')`);

  const disconnected = await disconnect();
  for (const name of Object.keys(kinds))
    await assert.rejects(run(`insert into "${name}" values (1)`), /could not connect|has no handler/);
  assert.deepEqual(await disconnect(), []);

  for (const { reconnect } of disconnected) await run(reconnect);
  for (const name of Object.keys(kinds)) await run(`insert into "${name}" values (1)`);
  assert.equal((await run('table t')).length, 3);
});
