/** The scheduler of the worker's jobs, on mock timers and without a server. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setImmediate as settled } from 'node:timers/promises';
import type pg from 'pg';
import { type Job, type Next, Scheduler } from '../../../src/jobs/scheduler.js';
import { SharedSession } from '../../../src/jobs/shared-session.js';
import { Warnings } from '../../../src/jobs/warnings.js';
import { KeptSession } from '../../../src/postgres/client/kept-session.js';

const stepMs = 50;

function mockTime(context: TestContext) {
  const clock = { now: 0 };
  context.mock.timers.enable({ apis: ['setTimeout'] });
  context.mock.method(performance, 'now', () => clock.now);
  const step = async (ms: number): Promise<void> => {
    clock.now += ms;
    context.mock.timers.tick(ms);
    await settled();
  };
  const passUntil = async (at: number): Promise<void> => {
    await step(0);
    while (clock.now < at) await step(stepMs);
  };
  return { clock, passUntil };
}

/** Starts the jobs at time 0. `runs` has the times at which each one began. */
function schedule(context: TestContext, jobs: readonly Job[], testPeriods?: string, isStarved = () => false) {
  const { clock, passUntil } = mockTime(context);
  context.mock.method(
    KeptSession.prototype,
    'run',
    (_: string, __: number, work: (client: pg.Client) => unknown) => work({} as pg.Client),
  );
  const warned: unknown[] = [];
  const logger = { warn: (text: unknown) => void warned.push(text), debug: () => undefined };
  const scheduler = new Scheduler({ ownConninfo: '', logger, testPeriods, isStarved });
  const runs: Record<string, number[]> = Object.fromEntries(jobs.map(({ name }) => [name, []]));
  scheduler.start(
    jobs.map((job) => ({
      ...job,
      run: (withSession) => {
        runs[job.name]?.push(clock.now);
        return job.run(withSession);
      },
    })),
  );
  return { scheduler, runs, warned, passUntil };
}

const idle = (): Next => 'idle';
const takes = (ms: number, next: Next = 'idle') => new Promise<Next>((done) => setTimeout(done, ms, next));
const failsAfter = (ms: number): Promise<Next> => takes(ms).then(() => assert.fail());
const hangs = () => new Promise<Next>(() => undefined);
const inTurn =
  (...results: Next[]) =>
  (): Next =>
    results.shift() ?? 'idle';

test('jobs run at the multiples of their periods, however long a run takes', async (context) => {
  const { runs, passUntil } = schedule(context, [
    { name: 'a', everyMs: 1000, run: () => takes(300) },
    { name: 'b', everyMs: 2000, first: 150, run: idle },
    { name: 'slow', everyMs: 1000, first: 0, run: () => takes(1500) },
  ]);
  await passUntil(4000);
  assert.deepEqual(runs, { a: [1000, 2000, 3000, 4000], b: [150, 2000, 4000], slow: [0, 2000, 4000] });
});

test('a job waits for a change, runs at once for one, and keeps to its ticks in a failover', async (context) => {
  const { scheduler, runs, passUntil } = schedule(context, [
    { name: 'waits', everyMs: 1000, stillMs: 10_000, run: idle },
    { name: 'busy', everyMs: 1000, stillMs: 10_000, run: (): Next => 'busy' },
  ]);
  scheduler.setChangedAt(0);
  await passUntil(4300);
  scheduler.setChangedAt(4250);
  await passUntil(4500);
  // The last run may have missed this one.
  scheduler.setChangedAt(4500);
  await passUntil(12_400);
  scheduler.setChangedAt(Infinity);
  await passUntil(14_000);
  assert.deepEqual(runs['waits'], [1000, 4300, 5000, 10_000, 13_000, 14_000]);
  assert.equal(runs['busy']?.length, 14);
});

test('a run chooses the busy period or a delay, and a busy job stays so for busyForMs', async (context) => {
  const { runs, passUntil } = schedule(context, [
    { name: 'once', everyMs: 1000, busyMs: 250, run: inTurn('busy', 'idle', 100) },
    { name: 'lasting', everyMs: 1000, busyMs: 250, busyForMs: 500, run: inTurn('busy') },
  ]);
  await passUntil(3000);
  assert.deepEqual(runs, { once: [1000, 1250, 2000, 2100, 3000], lasting: [1000, 1250, 1500, 2000, 3000] });
});

test('a job follows its condition, and a period that changes', async (context) => {
  const given = { isOn: false, everyMs: 60_000 };
  const { runs, passUntil } = schedule(context, [
    { name: 'a', everyMs: 1000, when: () => given.isOn, run: idle },
    { name: 'b', everyMs: () => given.everyMs, run: idle },
  ]);
  await passUntil(1500);
  Object.assign(given, { isOn: true, everyMs: 3000 });
  await passUntil(3000);
  assert.deepEqual(runs, { a: [2000, 3000], b: [3000] });
});

test('a wake adds one run, replaces an earlier wake, and waits for a run under way', async (context) => {
  const { scheduler, runs, passUntil } = schedule(context, [
    { name: 'a', everyMs: 2000, run: () => takes(200) },
  ]);
  scheduler.wake('a', 500);
  await passUntil(400);
  scheduler.wake('a', 500);
  await passUntil(1000);
  scheduler.wake('a', 0);
  await passUntil(2000);
  assert.deepEqual(runs['a'], [900, 1150, 2000]);
});

test('only resume ends a sleep, also if it comes during the last run', async (context) => {
  const { scheduler, runs, passUntil } = schedule(context, [
    { name: 'a', everyMs: 100, first: 'asleep', run: () => takes(200, 'asleep') },
    { name: 'awake', everyMs: 2000, run: idle },
  ]);
  scheduler.wake('a', 0);
  scheduler.resume('awake');
  await passUntil(500);
  scheduler.resume('a');
  await passUntil(600);
  scheduler.resume('a');
  await passUntil(2000);
  assert.deepEqual(runs, { a: [500, 750], awake: [2000] });
});

test('a job that hangs or throws holds up no other, and a failure is logged once', async (context) => {
  let isBroken = true;
  const fail = (): Next => (isBroken ? assert.fail('broken') : 'idle');
  const { runs, warned, passUntil } = schedule(context, [
    { name: 'hangs', everyMs: 1000, run: hangs },
    { name: 'throws', everyMs: 1000, run: fail },
    { name: 'sound', everyMs: 1000, run: idle },
  ]);
  await passUntil(2000);
  assert.deepEqual(runs, { hangs: [1000], throws: [1000, 2000], sound: [1000, 2000] });
  assert.deepEqual(warned, [`the worker's job "throws" failed: broken`]);
  isBroken = false;
  await passUntil(3000);
  isBroken = true;
  await passUntil(4000);
  assert.equal(warned.length, 2);
});

test('the condition is asked again when the session is free, and a failure in it is no warning', async (context) => {
  let isCalm = true;
  const done: string[] = [];
  const { warned, passUntil } = schedule(context, [
    {
      name: 'a',
      everyMs: 1000,
      run: (withSession) => withSession(() => failsAfter(300)),
    },
    {
      name: 'b',
      everyMs: 1000,
      when: () => isCalm,
      run: (withSession) => withSession(async () => void done.push('b')),
    },
    { name: 'c', everyMs: 1000, run: (withSession) => withSession(async () => void done.push('c')) },
  ]);
  await passUntil(1100);
  assert.deepEqual(done, []);
  isCalm = false;
  await passUntil(1500);
  assert.deepEqual([done, warned], [['c'], []]);
});

test('a job does no work if its condition ends, or the scheduler stops, while it connects', async (context) => {
  let isCalm = true;
  let works = 0;
  const work = async (): Promise<undefined> => {
    works += 1;
  };
  const { scheduler, passUntil } = schedule(context, [
    { name: 'a', everyMs: 1000, when: () => isCalm, run: (withSession) => withSession(work) },
  ]);
  context.mock.method(KeptSession.prototype, 'run', (_: string, __: number, connected: () => unknown) =>
    takes(300).then(connected),
  );
  await passUntil(2100);
  assert.equal(works, 1);
  isCalm = false;
  await passUntil(2500);
  isCalm = true;
  await passUntil(3100);
  scheduler.stop();
  await passUntil(3500);
  assert.equal(works, 1);
});

test('after the stop nothing runs or warns, and a late run is cleaned up again', async (context) => {
  const stops: string[] = [];
  const { scheduler, runs, warned, passUntil } = schedule(context, [
    {
      name: 'late',
      everyMs: 1000,
      run: () => failsAfter(300),
      stop: () => stops.push('late'),
    },
    { name: 'stops', everyMs: 1000, run: async () => scheduler.stop() },
    { name: 'next', everyMs: 1000, run: idle, stop: () => stops.push('next') },
  ]);
  await passUntil(1000);
  scheduler.wake('next', 0);
  await passUntil(3000);
  assert.deepEqual(runs, { late: [1000], stops: [1000], next: [] });
  assert.deepEqual([stops, warned], [['late', 'next', 'late'], []]);
});

test('tests can shorten a period, but cannot lengthen one or change a fixed one', async (context) => {
  const job = { everyMs: 2000, run: idle };
  const { runs, passUntil } = schedule(
    context,
    [
      { ...job, name: 'short' },
      { ...job, name: 'long' },
      { ...job, name: 'wrong' },
      { ...job, name: 'fixed', isFixed: true },
    ],
    'short=1000,long=5000,wrong=soon,fixed=1000,unknown=1',
  );
  await passUntil(2000);
  assert.deepEqual(runs, { short: [1000, 2000], long: [2000], wrong: [2000], fixed: [2000] });
});

test('a use that hangs delays the next by a second, and a spare session serves until it is back', async (context) => {
  const { clock, passUntil } = mockTime(context);
  const end = context.mock.method(KeptSession.prototype, 'end');
  const shared = new SharedSession('test');
  const sessions: KeptSession[] = [];
  const uses: (readonly [at: number, session: number])[] = [];
  const use = (ms: number): void =>
    void shared.use((session, isSpare) => {
      if (!sessions.includes(session)) sessions.push(session);
      assert.equal(isSpare, session !== sessions[0]);
      uses.push([clock.now, sessions.indexOf(session)]);
      return takes(ms);
    });
  for (const ms of [100, 3000, 100]) use(ms);
  await passUntil(2000);
  use(100);
  await passUntil(3000);
  assert.equal(end.mock.callCount(), 0);
  await passUntil(4000);
  assert.deepEqual(
    end.mock.calls.map((call) => sessions.indexOf(call.this as KeptSession)),
    [1],
  );
  use(100);
  await passUntil(4100);
  assert.deepEqual(
    uses.map((one) => one.join(' on ')),
    ['0 on 0', '100 on 0', '1100 on 1', '2000 on 1', '4000 on 0'],
  );
});

test('a warning is logged when it appears, changes or returns', () => {
  const logged: string[] = [];
  const warnings = new Warnings((text) => logged.push(text));
  for (const texts of [['a'], ['a'], ['a', 'b'], ['b'], [''], ['b']]) warnings.warn('one', ...texts);
  warnings.warn('other', 'b');
  assert.deepEqual(logged, ['a', 'b', 'b', 'b']);
  assert.deepEqual([warnings.clear('one'), warnings.clear('one')], [true, false]);
  assert.deepEqual(
    ['x', 'x', '', 'x'].map((text) => warnings.isNews('one', text)),
    [true, false, false, true],
  );
});

test('the jobs of a starved worker take turns, except those with a fixed period', async (context) => {
  const job = (name: string, more = {}): Job => ({ name, everyMs: 1000, run: () => 'idle', ...more });
  const jobs = [job('off', { when: () => false }), job('a'), job('b'), job('fixed', { isFixed: true })];
  let isStarved = true;
  const { runs, passUntil } = schedule(context, jobs, undefined, () => isStarved);
  const counts = () => Object.values(runs).map(({ length }) => length);
  await passUntil(12_500);
  assert.deepEqual(counts(), [0, 1, 1, 12]);
  isStarved = false;
  await passUntil(14_500);
  assert.deepEqual(counts(), [0, 3, 3, 14]);
});

test('a starved worker serves commands in every turn, and the other jobs still get theirs', async (context) => {
  const job = (name: string, more = {}): Job => ({ name, everyMs: 1000, run: () => 'idle', ...more });
  const jobs = [job('a'), job('b'), job('c'), job('set', { servesCommands: true })];
  const { runs, passUntil } = schedule(context, jobs, undefined, () => true);
  await passUntil(17_000);
  assert.deepEqual(
    Object.values(runs).map(({ length }) => length),
    [1, 1, 1, 3],
  );
});
