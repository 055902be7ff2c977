/** What `status` and `explain` tell of a server of this host that is down. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import { pollFromAnywhere } from '../../../src/cli/cluster/server-down.js';
import { CommandFailure } from '../../../src/cli/terminal/exit-codes.js';
import { claimDataDirectory, workerRuns } from '../../../src/process/single-worker.js';
import { freePort } from '../../../src/testbed/free-port.js';

const outer = process.env['PGDATA'];
let directory = '';
let port = 0;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'pgkeeper-down-'));
  port = await freePort('127.0.0.1');
  writeFileSync(join(directory, 'PG_VERSION'), '15\n');
  writeFileSync(
    join(directory, 'postgresql.conf'),
    `port = ${port}\nunix_socket_directories = '${directory}'\npg_keeper.node_name = 'n3'\n`,
  );
  process.env['PGDATA'] = directory;
});

afterEach(() => {
  rmSync(directory, { recursive: true });
  if (outer === undefined) delete process.env['PGDATA'];
  else process.env['PGDATA'] = outer;
});

async function failureAt(conninfo: string): Promise<CommandFailure> {
  try {
    await pollFromAnywhere(conninfo);
  } catch (error) {
    assert.ok(error instanceof CommandFailure, String(error));
    return error;
  }
  return assert.fail('it answers');
}

test('whose server it is, what it comes up as, whether a worker runs, and that no other node answers', async () => {
  const others = [
    { name: 'n1', conninfo: `host=127.0.0.1 port=${await freePort('127.0.0.1')} password=secret` },
    { name: 'n3', conninfo: `host=127.0.0.1 port=${port}` },
  ];
  writeFileSync(join(directory, 'pgkeeper.nodes'), JSON.stringify(others));
  const master = await failureAt(`host=127.0.0.1 port=${port} user=x`);
  assert.equal(master.exitCode, 3);
  const told = master.hints.join('\n');
  assert.match(
    told,
    new RegExp(`server of n3 in ${directory}, and it is down: .*; started, it comes up as a master\\.`),
  );
  assert.match(told, /No worker runs beside it/);
  assert.match(told, /do not answer either: n1\./);
  assert.doesNotMatch(told, /secret/);
  writeFileSync(join(directory, 'standby.signal'), '');
  assert.match(
    (await failureAt(`host=${directory} port=${port} user=x`)).hints.join(),
    /comes up as a standby\./,
  );
});

test('where the port belongs to no known data directory, PGDATA is asked for; of another host nothing is said', async () => {
  const other = await freePort('127.0.0.1');
  assert.match((await failureAt(`host=127.0.0.1 port=${other} user=x`)).hints.join(), /With PGDATA set/);
  const remote = await failureAt(`host=host.invalid port=${port} user=x`);
  assert.doesNotMatch(remote.hints.join(), /PGDATA|n3/);
});

test('a worker is seen without its mark being taken', { skip: process.platform !== 'linux' }, async () => {
  assert.equal(await workerRuns(directory), false);
  assert.equal(await claimDataDirectory(directory), true);
  assert.equal(await workerRuns(directory), true);
  assert.equal(await claimDataDirectory(directory), false);
});
