/** The worker's commands to PgBouncer admin consoles, including under network failures. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import type { KeeperEvent } from '../../../src/core/model/events.js';
import { examineConsole } from '../../../src/postgres/upkeep/pool-console.js';
import { PgBouncerPools } from '../../../src/postgres/upkeep/pools.js';
import { until } from '../../../src/testbed/until.js';
import { type Answer, ScriptedServer } from '../../support/scripted-server.js';

class Console {
  isPaused = false;
  isCut = false;
  conninfo = '';

  /** `hasShowState`: PgBouncer 1.19 and newer. */
  static async start(hasShowState = true): Promise<Console> {
    const made = new Console();
    const server = await ScriptedServer.start({ answer: (command) => made.#answer(command, hasShowState) });
    after(() => server.stop());
    made.conninfo = server.conninfo;
    return made;
  }

  #answer(command: string, hasShowState: boolean): Answer {
    if (this.isCut) return 'cut';
    if (command === 'SHOW VERSION') return [{ version: `PgBouncer 1.${hasShowState ? 19 : 18}.0` }];
    if (command === 'SHOW CONFIG') return [{ key: 'admin_users', value: 'admin, u' }];
    if (command === 'SHOW STATE' && hasShowState)
      return [
        { key: 'active', value: this.isPaused ? 'no' : 'yes' },
        { key: 'paused', value: this.isPaused ? 'yes' : 'no' },
      ];
    if (command === 'PAUSE' || command === 'RESUME') {
      const wished = command === 'PAUSE';
      if (wished === this.isPaused)
        return wished ? 'already suspended/paused' : 'pooler is not paused/suspended';
      this.isPaused = wished;
      return [];
    }
    return command === 'RELOAD' ? [] : `invalid command '${command}', use SHOW HELP;`;
  }
}

function poolsOf(consoles: readonly Console[], isStopping = false) {
  const events: KeeperEvent[] = [];
  const pools = new PgBouncerPools(
    {
      nodeName: 'n1',
      isStopping: () => isStopping,
      consoles: () => consoles.map(({ conninfo }) => conninfo),
      timeouts: { toldAfterMs: 100, askedEveryMs: 300 },
    },
    (event) => events.push(event),
  );
  const next = () => until('the pools have answered', () => events.shift() ?? null);
  return { pools, next };
}

/** Both were paused, and RESUME has reached the first only. */
async function halfResumed() {
  const [a, b] = [await Console.start(), await Console.start()];
  const { pools, next } = poolsOf([a, b]);
  pools.pause(1000);
  assert.deepEqual(await next(), { kind: 'pools-paused', ok: true, detail: '' });
  b.isCut = true;
  pools.resume();
  const resumed = await next();
  assert.ok(resumed.kind === 'pools-resumed' && !resumed.ok);
  assert.deepEqual([a.isPaused, b.isPaused], [false, true]);
  return { a, b, pools, next };
}

test('after a failed pause, PgBouncers left paused by an earlier one are still resumed', async () => {
  const { a, b, pools, next } = await halfResumed();
  pools.pause(1000);
  const refused = await next();
  assert.ok(refused.kind === 'pools-paused' && !refused.ok);
  assert.equal(a.isPaused, false);
  b.isCut = false;
  assert.deepEqual(await next(), { kind: 'pools-resumed', ok: true, detail: '', resumed: 1, named: 1 });
  assert.equal(b.isPaused, false);
});

test('a node that stops pauses the pools that answer, and goes on without the others', async () => {
  const [a, b] = [await Console.start(), await Console.start()];
  b.isCut = true;
  const { pools, next } = poolsOf([a, b], true);
  pools.pause(1000);
  const paused = await next();
  assert.ok(paused.kind === 'pools-paused' && paused.ok);
  assert.deepEqual([a.isPaused, b.isPaused], [true, false]);
});

test('a leftover pause of pgkeeper is not mistaken for an operator’s', async () => {
  const { a, b, pools, next } = await halfResumed();
  b.isCut = false;
  pools.pause(1000);
  assert.deepEqual(await next(), { kind: 'pools-paused', ok: true, detail: '' });
  assert.deepEqual([a.isPaused, b.isPaused], [true, true]);
  pools.resume();
  assert.deepEqual(await next(), { kind: 'pools-resumed', ok: true, detail: '', resumed: 2, named: 2 });
});

test('an operator’s pause is reported and left alone', async () => {
  const [a, b] = [await Console.start(), await Console.start(false)];
  assert.equal(await examineConsole(a.conninfo, 'test'), null);
  for (const one of [a, b]) one.isPaused = true;
  assert.match((await examineConsole(a.conninfo, 'test')) ?? '', /it is paused already; RESUME it first/);
  assert.equal(await examineConsole(b.conninfo, 'test'), null, 'an old PgBouncer has no SHOW STATE');
  for (const one of [a, b]) {
    const { pools, next } = poolsOf([one]);
    for (const _ of [1, 2]) {
      pools.pause(1000);
      const refused = await next();
      assert.ok(refused.kind === 'pools-paused' && !refused.ok);
      assert.match(refused.detail, /it is paused already; RESUME it first/);
      assert.equal(one.isPaused, true);
    }
  }
});
