/** What `status` and `explain` report about a local server that is down. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import { pollFromAnywhere } from '../../../src/cluster/polls/server-down.js';
import { claimDataDirectory, workerRuns } from '../../../src/process/single-worker.js';
import { CommandFailure } from '../../../src/terminal/exit-codes.js';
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

test('the error names the node, its role at the next start, its worker and the unreachable nodes', async () => {
  const others = [
    { name: 'n1', conninfo: `host=127.0.0.1 port=${await freePort('127.0.0.1')} password=secret` },
    { name: 'n3', conninfo: `host=127.0.0.1 port=${port}` },
  ];
  writeFileSync(join(directory, 'pgkeeper.nodes'), JSON.stringify(others));
  const master = await failureAt(`host=127.0.0.1 port=${port} user=x`);
  assert.equal(master.exitCode, 3);
  const hints = master.hints.join('\n');
  assert.match(hints, new RegExp(`server of n3 in ${directory} is down: .*; it would start as a master\\.`));
  assert.match(hints, /Its worker is not running/);
  assert.match(hints, /do not answer either: n1\./);
  assert.doesNotMatch(hints, /secret/);
  writeFileSync(join(directory, 'standby.signal'), '');
  assert.match(
    (await failureAt(`host=${directory} port=${port} user=x`)).hints.join(),
    /would start as a standby\./,
  );
});

test('the log that is named exists, and is the one that was written last', async () => {
  const named = async () =>
    /Its log is (.*)\.$/m.exec((await failureAt(`host=127.0.0.1 port=${port} user=x`)).hints.join('\n'))?.[1];
  const logFile = join(directory, 'postgresql-15-main.log');
  writeFileSync(join(directory, 'pgkeeper.stderr'), JSON.stringify({ dataDirectory: directory, logFile }));
  assert.equal(await named(), undefined);
  const [fallback, collected] = [join(directory, 'pgkeeper-start.log'), join(directory, 'Mon.log')];
  writeFileSync(join(directory, 'current_logfiles'), 'stderr Mon.log\n');
  for (const [seconds, file] of [fallback, logFile, collected].entries()) {
    writeFileSync(file, '');
    utimesSync(file, seconds, seconds);
    assert.equal(await named(), file);
  }
});

test('an unknown local port gets the hint to set PGDATA, and a remote host does not', async () => {
  const other = await freePort('127.0.0.1');
  assert.match((await failureAt(`host=127.0.0.1 port=${other} user=x`)).hints.join(), /set PGDATA/);
  const remote = await failureAt(`host=host.invalid port=${port} user=x`);
  assert.doesNotMatch(remote.hints.join(), /PGDATA|n3/);
});

test("checking for a worker does not take the worker's lock", {
  skip: process.platform !== 'linux',
}, async () => {
  assert.equal(await workerRuns(directory), false);
  assert.equal(await claimDataDirectory(directory), true);
  assert.equal(await workerRuns(directory), true);
  assert.equal(await claimDataDirectory(directory), false);
});
