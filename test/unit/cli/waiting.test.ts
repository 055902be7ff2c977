/** Commands that wait keep their timeout, and move to another host, when their host stops answering. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import type pg from 'pg';
import { requestFailover } from '../../../src/cli/commands/failover.js';
import { untilFinished } from '../../../src/cluster/requests/switchover-request.js';
import { waitForVote } from '../../../src/cluster/requests/vote-wait.js';
import { openClient } from '../../../src/postgres/client/connect.js';
import { until } from '../../../src/testbed/until.js';
import { start } from '../../support/command-line.js';
import { type Answer, type Row, ScriptedServer } from '../../support/scripted-server.js';

const servers: ScriptedServer[] = [];
after(() => Promise.all(servers.map((server) => server.stop())));

async function serverWith(answer: (statement: string) => Answer): Promise<ScriptedServer> {
  const server = await ScriptedServer.start({ answer });
  servers.push(server);
  return server;
}

/** Answers matching statements with `answers`, in order, and then stays silent. */
function thenSilent(pattern: RegExp, ...answers: readonly Answer[]): (statement: string) => Answer {
  const left = [...answers];
  return (statement) => (pattern.test(statement) ? (left.shift() ?? 'silence') : []);
}

function clientOf(server: ScriptedServer): Promise<pg.Client> {
  return openClient(server.conninfo, { applicationName: 'test', connectTimeoutMs: 5000 });
}

const hanging = { timeout: 30_000 };
const request = (state: string): Answer => [{ id: '7', target: 'n2', state, reason: '' }];

test('a switchover is polled on the next server when one stops answering', hanging, async () => {
  const vanishing = await serverWith(thenSilent(/requests/, request('running')));
  const other = await serverWith(() => request('done'));
  const row = await untilFinished([vanishing.conninfo, other.conninfo], 7, 25_000, () => undefined);
  assert.equal(row?.state, 'done');
  assert.equal(await untilFinished([vanishing.conninfo], 7, 100, () => undefined), null);
});

test('the wait for a vote times out', hanging, async () => {
  const client = await clientOf(await serverWith(thenSilent(/voters/, [{ votes: false, worker: true }])));
  assert.equal(await waitForVote(client, 'n2', true, 1000), 'timeout');
});

test('a failover request times out, even if another session holds its lock', hanging, async () => {
  const failover = { target: 'n2', acceptLoss: false, timeoutMs: 1000, epoch: 3, pausedVersion: null };
  const poll = (given: boolean): Answer => [{ given, master: false, state: 'standby:blocked' }];
  const silent = await clientOf(await serverWith(thenSilent(/lock/, poll(true))));
  await assert.rejects(requestFailover(silent, failover), /n2 is not master after 1 s \(silent\)/);
  const taken = await serverWith((statement) =>
    /advisory_lock\(/.test(statement) ? 'silence' : poll(false),
  );
  await assert.rejects(requestFailover(await clientOf(taken), failover), /after 1 s \(standby:blocked\)/);
});

test('events --follow moves to the next host when one stops answering', hanging, async () => {
  const event = (id: string): Row => {
    return { id, at: new Date(0), epoch: '1', node: 'n1', code: 'c', sentence: `event-${id}`, details: '{}' };
  };
  const isStandby = [{ standby: true }];
  const first = thenSilent(/pgkeeper\.events/, [event('1')], [event('1')]);
  let isGone = false;
  const vanishing = await serverWith((statement) => {
    const answer = isGone ? 'silence' : /recovery/.test(statement) ? isStandby : first(statement);
    isGone = answer === 'silence';
    return answer;
  });
  const other = await serverWith((statement) =>
    /recovery/.test(statement) ? isStandby : /events/.test(statement) ? [event('1'), event('2')] : [],
  );
  const hosts = `host=127.0.0.1,127.0.0.1 port=${vanishing.port},${other.port}`;
  const conninfo = `${hosts} user=u dbname=d sslmode=disable connect_timeout=1`;
  const following = start(['events', '--follow', '-d', conninfo]);
  await until('the event of the other host is shown', () => following.out().includes('event-2'));
  assert.equal(following.out().split('event-1').length, 2, 'no event is shown twice');
  following.child.kill('SIGTERM');
  assert.equal(await following.ended, 0);
});
