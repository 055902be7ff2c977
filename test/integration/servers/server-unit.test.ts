/**
 * How the worker starts a real server through the socket of its unit. A socket of this test stands in for
 * systemd's; `npm run hosts` uses the real one.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { HostWatch } from '../../../src/daemon/jobs/host-watch.js';
import { awaitJointStop } from '../../../src/daemon/joint-stop.js';
import { Warnings } from '../../../src/jobs/warnings.js';
import { serverProcesses } from '../../../src/process/processes.js';
import { createServerControl } from '../../../src/process/server-control.js';
import { jointJobsMs } from '../../../src/process/systemd/installed-units.js';
import { ServerUnit } from '../../../src/process/systemd/server-unit.js';
import { until } from '../../../src/testbed/until.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';

const timeoutMs = 30_000;
const servers = new RegistryServers();
const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-unit-'));
const installed = {
  name: 'pg.service',
  startSocket: join(folder, 'start'),
  rejoinMark: join(folder, 'rejoining'),
  workerStopMark: join(folder, 'stopping'),
  startedMark: folder,
};
const dataDirectory = () => servers.master.dataDirectory;
const unit = new ServerUnit({
  dataDirectory,
  obeysStop: true,
  hasStopCommand: () => false,
  find: () => installed,
});
const notes: unknown[] = [];
const control = createServerControl({
  dataDirectory,
  unit,
  binDirectory: () => installation.binDirectory,
  startCommand: () => '',
  stopCommand: () => '',
  onNote: ({ details }) => notes.push(details),
});

let starts = 0;
let refusal = '';
let startJob: Promise<unknown> = Promise.resolve();
const socket = createServer((caller) => {
  starts += 1;
  startJob = (refusal === '' ? servers.master.start() : Promise.resolve()).finally(() => caller.end(refusal));
});
const listen = () => once(socket.listen(installed.startSocket), 'listening');
const isRunning = () => serverProcesses(dataDirectory()).length > 0;

before(() => Promise.all([servers.create(['n1']), listen()]));
after(async () => {
  socket.close();
  await servers.remove();
  rmSync(folder, { recursive: true });
});

test('a restart goes through the socket', async () => {
  await control.restart(timeoutMs);
  await startJob;
  assert.deepEqual([starts, await servers.master.query('select 1 as up')], [1, [{ up: 1 }]]);
});

test("no start is requested for a server that root's job has just started", async () => {
  assert.equal(await unit.start(timeoutMs), null);
  await delay(200);
  assert.equal(starts, 1);
});

/** Tells the worker to stop, and lists what it then does. */
function stopWorker(preparesUnitStop: () => boolean) {
  const steps: string[] = [];
  const exited = awaitJointStop({
    settings: { dataDirectory: dataDirectory(), shutdownTimeoutMs: timeoutMs },
    unit,
    service: { extendTimeout: () => steps.push('extends') },
    preparesUnitStop,
  }).then(() => steps.push('exits'));
  return { steps, exited };
}

test('a worker that is told to stop does not wait for a server that keeps running', async () => {
  const { steps, exited } = stopWorker(() => false);
  await exited;
  assert.deepEqual(steps, ['exits']);
});

test('a worker that is told to stop stays for the handover of a stop job that came later', async () => {
  let isHandingOver = false;
  const { steps, exited } = stopWorker(() => isHandingOver);
  await once(socket.close(), 'close');
  await delay(2 * jointJobsMs);
  unit.noteStopJob();
  isHandingOver = true;
  await until('the worker asks systemd for time', () => steps.length > 0);
  await delay(jointJobsMs);
  assert.deepEqual(steps, ['extends']);
  isHandingOver = false;
  await exited;
  await listen();
  assert.equal(unit.stoppedByRoot(), null);
});

test("systemd's refusal is the reason of a failed start, and pg_ctl is not tried", async () => {
  refusal = 'Transaction is destructive';
  await assert.rejects(control.restart(timeoutMs), /starting pg.service: Transaction is destructive/);
  assert.equal(isRunning(), false);
  refusal = '';
});

test('after a stop by root, a start as master fails, and a start as standby waits for root', async () => {
  await once(socket.close(), 'close');
  await assert.rejects(
    control.start(timeoutMs, 'master'),
    /root or the package manager has stopped pg.service/,
  );
  const before = starts;
  const started = control.start(timeoutMs);
  await until('the worker says why it waits', () => notes.length > 0);
  await delay(500);
  assert.equal(isRunning(), false);
  await listen();
  await servers.master.start();
  await started;
  assert.deepEqual(
    [starts, await servers.master.query('select pg_is_in_recovery() as standby')],
    [before, [{ standby: true }]],
  );
});

test('starts are blocked for the time of a rejoin, also of one that fails', async () => {
  const failing = async () => assert.fail(`blocked: ${existsSync(installed.rejoinMark)}`);
  await assert.rejects(control.withoutStarts(failing), /blocked: true/);
  assert.equal(existsSync(installed.rejoinMark), false);
});

test('the worker notices a program that is replaced, and a server outside its unit', async (context) => {
  const program = join(folder, 'postgres');
  copyFileSync('/bin/sleep', program);
  const postmaster = spawn(program, ['60'], { cwd: folder, argv0: 'sleep' });
  writeFileSync(join(folder, 'postmaster.pid'), `${postmaster.pid}\n${folder}\n1\n`);
  const warnings: string[] = [];
  const watch = new HostWatch({
    nodeName: 'n1',
    dataDirectory: folder,
    ownConninfo: servers.master.conninfo(),
    otherConninfos: () => [],
    listenConditions: () => [],

    unit,
    warnings: new Warnings((text) => warnings.push(text)),
  });
  context.after(() => {
    watch.stop();
    postmaster.kill();
  });
  await watch.run();
  assert.deepEqual(watch.conditions, ['outside']);
  rmSync(program);
  await watch.run();
  const sql = `select from pg_stat_activity where application_name = 'pgkeeper host replaced n1'`;
  await until('the server shows the notice', async () => (await servers.master.query(sql)).length === 1);
  assert.deepEqual([watch.conditions, warnings.length], [['replaced', 'outside'], 2]);
});
