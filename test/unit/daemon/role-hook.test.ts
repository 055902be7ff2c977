/** When role_command runs, and in which order. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Note } from '../../../src/core/model/reasons.js';
import type { NodeView } from '../../../src/core/node-view.js';
import { RoleHook } from '../../../src/daemon/hooks/role-hook.js';
import { HeldCommands, masterView, standbyView, startingView } from '../../support/hook-fixtures.js';

const leaseTtlMs = 10_000;
const claimingView = { ...masterView, state: 'master:ready', isPrimary: false, leaseLeftMs: 0 };
const downView = { ...startingView, state: 'fenced' };

function fixture({ mock: { timers } }: TestContext) {
  timers.enable({ apis: ['setTimeout'] });
  const commands = new HeldCommands();
  const notes: Note[] = [];
  const now = { view: startingView, command: 'vip %v' };
  const hook = new RoleHook({
    command: () => now.command,
    view: () => now.view,
    leaseTtlMs: () => leaseTtlMs,
    run: commands.run,
    note: (note) => notes.push(note),
  });
  const turn = (...views: readonly NodeView[]) => {
    for (const view of views) {
      now.view = view;
      hook.check();
    }
  };
  return { timers, commands, notes, now, hook, turn };
}

test('the restarted worker of a healthy master announces only master', async (context) => {
  const { commands, turn } = fixture(context);
  turn(startingView, claimingView);
  assert.deepEqual(await commands.started(), []);
  turn(masterView, masterView);
  assert.deepEqual(await commands.finishAll(), ['master']);
});

test('a new worker that does not get the lease announces fenced after lease_ttl', async (context) => {
  const { commands, turn, timers } = fixture(context);
  turn(claimingView);
  timers.tick(leaseTtlMs);
  assert.deepEqual(await commands.finishAll(), ['fenced']);
});

test('a new worker whose server is down announces fenced at once', async (context) => {
  const { commands, turn } = fixture(context);
  turn(downView);
  assert.deepEqual(await commands.finishAll(), ['fenced']);
});

test('a standby announces nothing during a restart or a promotion', async (context) => {
  const { commands, turn } = fixture(context);
  for (const view of [standbyView, downView, standbyView, claimingView, masterView]) {
    turn(view);
    await commands.finish();
  }
  assert.deepEqual(await commands.started(), ['standby', 'master']);
});

test('the end of the lease is announced without a turn of the worker', async (context) => {
  const { commands, turn, timers, now } = fixture(context);
  turn({ ...masterView, leaseLeftMs: 40 });
  await commands.finish();
  now.view = claimingView;
  timers.tick(40);
  assert.deepEqual(await commands.finishAll(), ['master', 'fenced']);
});

test('runs do not overlap, and the newest role runs last', async (context) => {
  const { commands, turn } = fixture(context);
  turn(masterView);
  await commands.started();
  turn(downView, standbyView);
  assert.deepEqual(await commands.started(), ['master']);
  assert.deepEqual(await commands.finishAll(), ['master', 'standby']);
});

test('a failed run is recorded once and retried until it succeeds', async (context) => {
  const { commands, turn, timers, notes } = fixture(context);
  turn(downView);
  for (const pauseMs of [1000, 2000]) {
    await commands.finish(false);
    const before = commands.runs.length;
    turn(downView);
    assert.equal((await commands.started()).length, before, 'a turn does not cut the pause short');
    timers.tick(pauseMs);
  }
  await commands.finish();
  timers.tick(60_000);
  assert.deepEqual(await commands.started(), ['fenced', 'fenced', 'fenced']);
  assert.deepEqual(
    notes.map(({ code }) => code),
    ['command-failed'],
  );
});

test('a failed master run is never retried after the role has ended', async (context) => {
  const { commands, turn, timers } = fixture(context);
  turn(masterView);
  await commands.finish(false);
  turn(downView);
  await commands.finish();
  timers.tick(60_000);
  assert.deepEqual(await commands.started(), ['master', 'fenced']);
});

test('a command that is set or changed by a reload runs for the current role', async (context) => {
  const { commands, turn, now } = fixture(context);
  for (const command of ['', 'one %v', 'one %v', 'two %v']) {
    now.command = command;
    turn(masterView);
    await commands.finish();
  }
  assert.deepEqual(await commands.started(), ['master', 'master']);
});

test('a stopping worker finishes the run that is due, and announces nothing new', async (context) => {
  const { commands, turn, hook } = fixture(context);
  turn(masterView);
  await commands.started();
  turn(downView);
  const stopped = hook.stop();
  turn(standbyView);
  assert.deepEqual(await commands.finishAll(), ['master', 'fenced']);
  await stopped;
});
