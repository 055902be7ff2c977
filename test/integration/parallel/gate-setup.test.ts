/** `init`, `join`, `status`, `check`, `set` and `uninstall` on hosts with and without the commit gate. */
import assert from 'node:assert/strict';
import { appendFileSync, cpSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { ClusterStatus } from '../../../src/cluster/diagnosis/cluster-status.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { gateFolder, linkLibrariesWithoutGate } from '../../support/gate-module.js';
import { withLogs } from '../../support/safety.js';
import { installation, keepalive, SetupHost, setupFolder } from '../../support/setup-host.js';
import { skipLoudly } from '../../support/skip.js';

async function succeeds(outcome: ReturnType<SetupHost['run']>): Promise<string> {
  const { code, out, err } = await outcome;
  assert.equal(code, 0, out + err);
  return out + err;
}

const shown = async (host: SetupHost, name: string): Promise<string | null> =>
  (await host.query('select current_setting($1, true) as value', [name]))[0].value;
const untilGate = (host: SetupHost, state: string): Promise<unknown> =>
  until(
    `the gate of ${host.name} is ${state}`,
    async () => (await shown(host, 'pg_keeper.gate_state')) === state,
  );

test('the commit gate from init to uninstall', async (t) => {
  const built = gateFolder(installation);
  if (built === null) return skipLoudly(t, 'the commit gate cannot be built');
  const folder = setupFolder();
  const libdir = linkLibrariesWithoutGate(installation, join(folder, 'libdir'));
  const hosts = ['n1', 'n2', 'n3'].map((name) => new SetupHost(folder, name));
  const [n1, n2, n3] = hosts as [SetupHost, SetupHost, SetupHost];
  t.after(async () => {
    for (const host of hosts) await host.remove();
    rmSync(folder, { recursive: true, force: true });
  });
  const step = (title: string, body: () => Promise<void>): Promise<void> =>
    t.test(title, () =>
      body().catch((error) => {
        throw withLogs(error, hosts.map((host) => host.workerLog).join(''));
      }),
    );
  cpSync(built, join(folder, 'lib'), { recursive: true });
  const withLibrary = ['--set', `dynamic_library_path=${folder}/lib:${libdir}`];
  const passfile = join(folder, 'secret', 'pgpass');
  const port = String(await freePort('127.0.0.1'));
  const from = `host=127.0.0.1 port=${port} dbname=postgres user=pgkeeper`;
  const onMaster = (...args: readonly string[]) => n1.run([...args, '-d', `${from} passfile=${passfile}`]);
  const joining = async (host: SetupHost, ...more: readonly string[]): Promise<string> =>
    succeeds(
      host.setUp(
        'join',
        '--from',
        from,
        '--password-file',
        passfile,
        '--port',
        String(await freePort('127.0.0.1')),
        ...more,
      ),
    );

  await step('init adds the module to the other libraries', async () => {
    const settings = ['--set', keepalive, '--set', 'shared_preload_libraries=auto_explain', ...withLibrary];
    await succeeds(
      n1.setUp('init', '--host', '127.0.0.1', '--port', port, '--passfile', passfile, ...settings),
    );
    assert.equal(await shown(n1, 'shared_preload_libraries'), 'auto_explain, pg_keeper');
    n1.startWorker();
    await untilGate(n1, 'unarmed');
  });

  await step('join keeps the module where it is installed, and leaves it out elsewhere', async () => {
    await joining(n2);
    n2.startWorker();
    assert.match(
      await joining(n3, '--set', `dynamic_library_path=${folder}/none:${libdir}`),
      /has no commit gate/,
    );
    n3.startWorker();
    assert.equal(await shown(n3, 'shared_preload_libraries'), 'auto_explain');
    await untilGate(n1, 'open');
    await untilGate(n2, 'closed');
  });

  await step('status and check show the gates', async () => {
    const status: ClusterStatus = JSON.parse((await onMaster('status', '--json')).out);
    assert.deepEqual(
      status.nodes.map(({ gate }) => gate),
      ['open', 'closed', null],
    );
    assert.match((await onMaster('check', '--json')).out, /loaded on n1, n2, but not on n3/);
  });

  await step('a worker starts a standby whose configuration names the missing library', async () => {
    appendFileSync(
      join(n3.data, 'postgresql.auto.conf'),
      "shared_preload_libraries = 'pg_keeper, auto_explain'\n",
    );
    const port3 = await shown(n3, 'port');
    const { out } = await n3.run([
      'check',
      '--json',
      '-D',
      n3.data,
      '-d',
      `${from} port=${port3} passfile=${passfile}`,
    ]);
    await n3.crash();
    await until('the worker reports it', () => /took pg_keeper out/.test(n3.workerLog));
    await until('n3 runs', () => shown(n3, 'shared_preload_libraries').catch(() => null));
    assert.match(out, /the server would not start again/);
  });

  await step('set does not drop the module from the list', async () => {
    const { code, err } = await onMaster('set', 'shared_preload_libraries=pg_prewarm');
    assert.equal(code, 2, err);
    assert.match(err, /on n1, n2: .* would lose pg_keeper, the commit gate/);
  });

  await step('a closed gate is reported, and set switches it off', async () => {
    // During a pause the worker gives no further order, so the gate stays as the test leaves it.
    await succeeds(onMaster('pause'));
    const order = `set pg_keeper.gate_order = '${await shown(n1, 'pg_keeper.gate_run')} 1000 0'`;
    await until('the gate stays closed', async () => {
      await n1.query(order);
      return /commit gate of n1 is closed/.test((await onMaster('status')).out);
    });
    await assert.rejects(n1.query('create table refused ()'), /commit gate of pgkeeper is closed/);
    assert.match((await onMaster('check', '--json')).out, /ALTER SYSTEM SET pg_keeper.gate = off/);
    await succeeds(onMaster('priority', 'n2', '90'));
    await succeeds(onMaster('set', 'pg_keeper.gate=off'));
    await untilGate(n1, 'off');
    const { out } = await onMaster('check', '--json');
    assert.match(out, /commit gate of n1 is off/);
    assert.doesNotMatch(out + n1.workerLog, /no setting pg_keeper.gate/);
    await succeeds(onMaster('set', 'pg_keeper.gate=on'));
    await succeeds(onMaster('resume'));
    await untilGate(n1, 'open');
  });

  if (installation.major >= 15)
    await step("check names the gate's grant if it is missing", async () => {
      await n1.query(
        `set application_name = pgkeeper; revoke set on parameter pg_keeper.gate_order from pgkeeper`,
      );
      assert.match((await onMaster('check', '--json')).out, /GRANT SET ON PARAMETER pg_keeper.gate_order/);
      await n1.query(
        `set application_name = pgkeeper; grant set on parameter pg_keeper.gate_order to pgkeeper`,
      );
    });

  await step('uninstall disarms the gate, and takes the module out of the list', async () => {
    for (const host of [n2, n1]) {
      await succeeds(host.run(['uninstall', '-D', host.data, '--yes']));
      assert.equal(await shown(host, 'pg_keeper.gate_state'), 'unarmed');
      assert.ok(!existsSync(join(host.data, 'pgkeeper.gate')));
      assert.match(host.text('postgresql.conf'), /^shared_preload_libraries = 'auto_explain'$/m);
      assert.doesNotMatch(host.text('postgresql.conf') + host.text('postgresql.auto.conf'), /pg_keeper/);
    }
    await n1.query('create table written ()');
  });
});
