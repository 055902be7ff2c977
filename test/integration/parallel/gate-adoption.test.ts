/** The commit gate on servers that `init` and `join` adopt, and in a copy that `clone` makes. No worker runs. */
import assert from 'node:assert/strict';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { directoryAt, restartServer, startServer } from '../../../src/host/node/local-server.js';
import { changeConfiguration } from '../../../src/process/configuration-change.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { gateFolder, linkLibrariesWithoutGate } from '../../support/gate-module.js';
import { installation, SetupHost, setupFolder } from '../../support/setup-host.js';
import { skipLoudly } from '../../support/skip.js';

async function succeeds(outcome: ReturnType<SetupHost['run']>): Promise<string> {
  const { code, out, err } = await outcome;
  assert.equal(code, 0, out + err);
  return out + err;
}

const librariesOf = async (host: SetupHost): Promise<string> =>
  (await host.query('show shared_preload_libraries'))[0].shared_preload_libraries;
const serverOf = ({ data }: SetupHost) => ({
  dataDirectory: data,
  binDirectory: installation.binDirectory,
  services: null,
  timeoutMs: 60_000,
});

test('adopted servers get the gate at their next restart, and a clone starts without the library', async (t) => {
  const built = gateFolder(installation);
  if (built === null) return skipLoudly(t, 'the commit gate cannot be built');
  const folder = setupFolder();
  const libdir = linkLibrariesWithoutGate(installation, join(folder, 'libdir'));
  const hosts = ['n1', 'n2'].map((name) => new SetupHost(folder, name));
  const [n1, n2] = hosts as [SetupHost, SetupHost];
  // Only the folder of this test may have the library.
  for (const host of hosts) host.findsGate = false;
  t.after(async () => {
    for (const host of hosts) await host.remove();
    rmSync(folder, { recursive: true, force: true });
  });
  const [lib, passfile] = [join(folder, 'lib'), join(folder, 'secret', 'pgpass')];
  const port = String(await freePort('127.0.0.1'));
  const from = `host=127.0.0.1 port=${port} dbname=postgres user=pgkeeper`;
  const init = (...more: readonly string[]) =>
    succeeds(n1.setUp('init', '--host', '127.0.0.1', '--port', port, '--passfile', passfile, ...more));
  await init('--set', `dynamic_library_path=${lib}:${libdir}`);
  await n1.query('alter system set shared_preload_libraries = auto_explain');

  cpSync(built, lib, { recursive: true });
  assert.match(await init(), /One restart is still owed.*restart --pending\s*$/s);
  assert.equal(await librariesOf(n1), 'pg_stat_statements');
  assert.match(await init('--restart'), /restart the server, for .*shared_preload_libraries/);
  assert.equal(await librariesOf(n1), 'auto_explain, pg_keeper');

  // The running master keeps the library that it has loaded.
  rmSync(lib, { recursive: true });
  const clone = ['clone', '--from', `${from} passfile=${passfile}`, '-D', n2.data, '--name', 'n2'];
  assert.match(
    await succeeds(n2.run([...clone, '--bin-directory', installation.binDirectory])),
    /has no commit gate/,
  );
  changeConfiguration(directoryAt(n2.data).configFile, { port: String(await freePort('127.0.0.1')) });
  await startServer(serverOf(n2));
  assert.equal(await librariesOf(n2), 'auto_explain');

  cpSync(built, lib, { recursive: true });
  assert.match(
    await succeeds(n2.setUp('join', '--from', from, '--password-file', passfile)),
    /One restart is still owed.*restart --pending\s*$/s,
  );
  await restartServer(serverOf(n2));
  assert.equal(await librariesOf(n2), 'auto_explain, pg_keeper');

  // A new list keeps the gate.
  for (const host of hosts) host.startWorker();
  const set = ['set', 'shared_preload_libraries=pg_prewarm', '-d', `${from} passfile=${passfile}`];
  await succeeds(n1.run(set));
  assert.match(n1.text('pgkeeper.set.conf'), /^shared_preload_libraries = 'pg_prewarm, pg_keeper'/m);
});
