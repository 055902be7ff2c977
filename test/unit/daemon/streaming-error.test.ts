/** When a worker looks for the error of its standby, and what may be shown of that error. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { answered } from '../../../src/cluster/polls/cluster-poll.js';
import type { Observation } from '../../../src/core/model/types.js';
import { ProbeSchedule, type WatchedView } from '../../../src/daemon/jobs/streaming-watch.js';
import { probeReceiver } from '../../../src/postgres/client/receiver-probe.js';
import { parseStreamingError } from '../../../src/postgres/reports/streaming-error.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { clusterOf } from '../../support/cluster-polls.js';

function viewOf(state: string, observation: Partial<Observation> = {}): WatchedView {
  return {
    state,
    server: answered(clusterOf({ n2: { observation } }).nodes[1])?.observation ?? assert.fail(),
  };
}

const streams = viewOf('standby:connected');
const stuck = (state = 'standby:connected'): WatchedView => viewOf(state, { walReceiver: null });

/** The ticks, counted from 1, at which a trial is made. */
function trialsOf(view: WatchedView, ticks: number): readonly number[] {
  const schedule = new ProbeSchedule();
  return Array.from({ length: ticks }, (_, i) => i + 1).filter(() => schedule.next(view) === 'try');
}

test('there is no trial while the standby streams, on a master, or during an election', () => {
  const views = [
    streams,
    stuck('standby:electing'),
    stuck('rejoining'),
    viewOf('master:ready', { inRecovery: false, walReceiver: null }),
    viewOf('fenced', { fenced: true, walReceiver: null }),
    { state: 'unreachable', server: null },
  ];
  for (const view of views) assert.deepEqual(trialsOf(view, 100), [], view.state);
});

test('trials begin late if an election is likely', () => {
  for (const state of ['standby:connected', 'replica:waiting', 'maintenance'])
    assert.deepEqual(trialsOf(stuck(state), 25), [3, 13, 23]);
  for (const state of ['standby:suspecting', 'standby:ready', 'standby:alone', 'standby:blocked'])
    assert.deepEqual(trialsOf(stuck(state), 45), [30, 40]);
});

test('one poll that shows a stream does not withdraw the error', () => {
  const schedule = new ProbeSchedule();
  assert.deepEqual(
    [stuck(), stuck(), streams, stuck(), streams, streams].map((view) => schedule.next(view)),
    ['wait', 'wait', 'wait', 'try', 'wait', 'withdraw'],
  );
});

test('a reported error keeps its language, and loses passwords and control characters', () => {
  const read = (text: string) => parseStreamingError(Buffer.from(text).toString('base64'));
  assert.equal(read('слот репликации "a" не существует'), 'слот репликации "a" не существует');
  assert.equal(read('a\r\n\u001b[2Jb\u009b\u202ec password=secret'), 'a [2Jb c password=***');
  assert.equal(read('x'.repeat(600)), `${'x'.repeat(500)}...`);
  assert.equal(parseStreamingError(null), null);
});

test('a malformed primary_conninfo is never quoted', async () => {
  const errorOf = async (conninfo: string) =>
    (await probeReceiver({ conninfo, slot: '', wanted: null }))?.message;
  assert.equal(await errorOf(''), 'primary_conninfo is empty');
  for (const conninfo of [
    'host=127.0.0.1 password=top secret',
    'postgres://u:top@secret@127.0.0.1/db',
    'postgres://localhost:top/secret@127.0.0.1/db',
    'postgres://localhost:1/secret@127.0.0.1/db',
  ])
    assert.equal(
      await errorOf(conninfo),
      'pgkeeper cannot connect with this primary_conninfo; the log of the standby has the error',
    );
});

test('an address at which nothing listens is named, with the error', async () => {
  const port = await freePort('127.0.0.1');
  const error = await probeReceiver({ conninfo: `host=127.0.0.1 port=${port}`, slot: '', wanted: null });
  assert.match(error?.message ?? '', new RegExp(`^127.0.0.1:${port}: .*ECONNREFUSED`));
});
