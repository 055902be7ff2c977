/** The watcher as a background worker: which code it runs, which settings it has, and what its absence shows. */
import assert from 'node:assert/strict';
import {
  constants,
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../../src/testbed/until.js';
import { gateControls } from '../../support/gate-controls.js';
import { gateFolder, whyNoGate } from '../../support/gate-module.js';
import { permitOf, untilPermit } from '../../support/permit.js';
import { names, permitControls } from '../../support/permit-controls.js';
import { installation, ServerPair } from '../../support/server-pair.js';

const folder = gateFolder(installation);
const skip = folder === null && whyNoGate;
if (skip) console.error(`!! NOT TESTED: ${skip}`);

describe('the watcher', { concurrency: false, skip }, () => {
  const pair = new ServerPair();
  const { run, waitFor } = gateControls(pair);
  const { send, permitText, lapse, untilRow, withoutSuccessor } = permitControls(pair);
  /** A background worker's registration has no room for this path before PostgreSQL 17. */
  const loaded = join(pair.folder, 'x'.repeat(100), 'pg_keeper.so');
  const second = join(pair.folder, 'second', 'pg_keeper.so');
  const watcher = async () => (await permitOf(pair.master)).watcher;

  function install(path: string): void {
    mkdirSync(dirname(path), { recursive: true });
    copyFileSync(join(folder ?? '', 'pg_keeper.so'), `${path}.new`);
    renameSync(`${path}.new`, path);
  }

  async function assertRestarts(): Promise<void> {
    const old = await watcher();
    await run(`select pg_terminate_backend(${old})`);
    await until('a new watcher runs', async () => (await watcher()) !== old, 20_000);
    await untilPermit(pair.master, 'ready');
    const mapped = readFileSync(`/proc/${await watcher()}/maps`, 'utf8').match(/\d+ +\S+pg_keeper\.so/g);
    assert.equal(new Set(mapped).size, 1);
    assert.doesNotMatch(pair.master.log(), /terminated by signal/);
  }

  before(async () => {
    install(loaded);
    await pair.create({ shared_preload_libraries: loaded });
    await waitFor(names);
  });

  after(() => pair.remove());

  test('starts from a library that is named by its path', async () => {
    await send(await permitText(), 'forever');
    assert.ok((await untilPermit(pair.master, 'ready')).watcher > 0);
  });

  test('ignores a second copy, in dynamic_library_path and in a session', async () => {
    install(second);
    await pair.master.changeSettings({ dynamic_library_path: `${dirname(second)}:$libdir` });
    await untilRow(`select where current_setting('dynamic_library_path') ~ 'second'`);
    await assertRestarts();
    await run(`load 'pg_keeper'; insert into t values (1)`);
    assert.match(pair.master.log(), /ignoring a second copy of pg_keeper.so/);
  });

  test('runs the loaded code after its file was replaced or removed', async () => {
    writeFileSync(`${loaded}.new`, 'not a library');
    renameSync(`${loaded}.new`, loaded);
    await assertRestarts();
    rmSync(loaded);
    await assertRestarts();
    install(loaded);
  });

  test('is not reported as ready while it is stopped, or cannot start', async () => {
    await send(await permitText({ holdMs: 1000 }), 'forever');
    await assertRestarts();
    const pid = await watcher();
    process.kill(pid, 'SIGSTOP');
    await untilPermit(pair.master, 'no-watcher').finally(() => process.kill(pid, 'SIGCONT'));
    await untilPermit(pair.master, 'ready');

    // The postmaster starts no process while it is stopped, and an open session goes on.
    await send(await permitText(), 'forever');
    await assertRestarts();
    const last = await watcher();
    pair.master.signalPostmaster('SIGSTOP');
    process.kill(last, 'SIGTERM');
    await untilPermit(pair.master, 'no-watcher').finally(() => pair.master.thaw());
    await untilPermit(pair.master, 'ready');
  });

  test('follows a reload that turns fsync on', async () => {
    await lapse();
    const pid = await watcher();
    await pair.master.changeSettings({ fsync: 'on', wal_sync_method: 'open_datasync' });
    await untilRow(`select where current_setting('fsync')::bool`);
    await run('select pg_switch_wal()');
    const isSyncedWal = (fd: string) => {
      const flags = /flags:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/fdinfo/${fd}`, 'utf8'))?.[1] ?? '';
      return (
        readlinkSync(`/proc/${pid}/fd/${fd}`).includes('pg_wal') &&
        (parseInt(flags, 8) & constants.O_DSYNC) !== 0
      );
    };
    await until('it syncs its WAL', () => readdirSync(`/proc/${pid}/fd`).some(isSyncedWal), 20_000);
    assert.equal(await watcher(), pid);
  });

  test('starts in a server that preloads two copies', async () => {
    await pair.master.changeSettings({ shared_preload_libraries: `${loaded}, pg_keeper` });
    await pair.master.restart();
    await lapse();
    await run('insert into t values (2)');
  });

  test('starts worker_grace again at each signal of the worker', async () => {
    await lapse({ graceMs: 2000 });
    const pid = await watcher();
    const poll = () => run(`set application_name = 'pgk standby:connected n2'; show pg_keeper.gate_state`);
    for (let polls = 0; polls < 30; polls++) {
      process.kill(pid, 'SIGUSR2');
      await Promise.all([poll(), delay(100)]);
    }
    const { state, isStarved, graceLeftMs } = await permitOf(pair.master);
    assert.deepEqual([state, isStarved, graceLeftMs], ['in-use', true, null]);
    await until(
      'the permit is spent',
      async () => (await poll().then(() => permitOf(pair.master))).state === 'spent',
    );
    await send('', 0);
  });

  test('leaves a server with a spent permit to its smart shutdown', async () => {
    await lapse({ holdMs: 1000 });
    const session = await pair.master.connect();
    pair.master.beginSmartShutdown();
    pair.standby.freeze();
    await delay(3500).finally(() => pair.standby.thaw());
    assert.match(
      (await session.query(`select current_setting('pg_keeper.permit_state') as permit`)).rows[0].permit,
      /spent/,
    );
    await pair.master.restart();
  });

  test('ends a server with a spent permit, but not while the standbys say that none could take over', async () => {
    await withoutSuccessor(async () => {
      await lapse({ holdMs: 1000 });
      pair.standby.freeze();
      await untilPermit(pair.master, 'spent').finally(() => pair.standby.thaw());
      await run('select pg_sleep(2.5)');
    });
    await until('the server has ended', () => !pair.master.isRunning());
    assert.ok(existsSync(join(pair.master.dataDirectory, 'standby.signal')));
    assert.match(pair.master.log(), /the pgkeeper watcher ends this server/);
  });
});
