/** add-node tells a missing password from a server that is down, also when dblink is the one that demands it. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { withKeywords } from '../../../src/core/formats/conninfo.js';
import { grantsFor } from '../../../src/postgres/registry/grants.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { pgkeeper } from '../../support/command-line.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
before(() => servers.create(['n1']));
after(() => servers.remove());

async function failureOfAdding(conninfo: string, login: string, exitCode = 3): Promise<string> {
  const { code, err } = await pgkeeper(['add-node', 'n1', conninfo, '-d', login]);
  assert.equal(code, exitCode, err);
  return err;
}

test('add-node asks for the password that the server or dblink demands, and for no other', async () => {
  const { master } = servers;
  await master.query(grantsFor('guarded', { withoutPassword: false }));
  const guarded = master.conninfo('guarded');
  assert.match(await failureOfAdding(guarded, master.conninfo()), /fe_sendauth.*--password-file/s);
  // From PostgreSQL 16 on, dblink first refuses the loopback connection that gives the query its timeout.
  const [exitCode, advice] =
    installation.major < 16
      ? [3, /dblink asks a role.*--password-file/s]
      : [4, /needs a password in the conninfo/];
  assert.match(await failureOfAdding(guarded, servers.secretConninfo('n1', 'guarded'), exitCode), advice);
  const nobody = withKeywords(guarded, { port: String(await freePort(master.host)) });
  assert.doesNotMatch(await failureOfAdding(nobody, master.conninfo()), /--password-file/);
});
