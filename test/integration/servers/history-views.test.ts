/** pgkeeper.history on prepared events, and the lag history, on one server without workers. */
import assert from 'node:assert/strict';
import { after, before, beforeEach, describe, test } from 'node:test';
import type pg from 'pg';
import { sampleLag } from '../../../src/daemon/jobs/lag-sampler.js';
import { Warnings } from '../../../src/jobs/warnings.js';
import { type MasterChange, readHistory } from '../../../src/postgres/registry/history.js';
import {
  maintainLagHistory,
  maxLagSamples,
  readLagHistory,
} from '../../../src/postgres/upkeep/lag-history.js';
import { byHand } from '../../support/by-hand.js';
import { pgkeeper } from '../../support/command-line.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
const timeoutMs = 30_000;
let client: pg.Client;

before(async () => {
  await servers.create(['n1']);
  await servers.add('n1', servers.master.conninfo());
  client = await servers.master.connect();
});

after(async () => {
  await client.end();
  await servers.remove();
});

type Event = readonly [seconds: number, epoch: number, node: string, code: string, details?: object];

async function store(...events: readonly Event[]): Promise<void> {
  for (const [seconds, epoch, node, code, details = {}] of events)
    await client.query(
      `insert into pgkeeper.events (at, epoch, node, code, sentence, details)
       values (timestamptz '2026-01-31 14:00Z' + $1 * interval '1 second', $2, $3, $4, $4, $5)`,
      [seconds, epoch, node, code, details],
    );
}

async function changes(): Promise<readonly MasterChange[]> {
  const history = await readHistory(client, { timeoutMs, steps: true });
  assert.ok(history.kind === 'history');
  return history.changes;
}

const summary = async () => (await changes()).map((c) => [c.from, c.to, c.reason, c.downtimeMs]);
const history = (...args: readonly string[]) =>
  pgkeeper(['history', '-d', servers.master.conninfo(), ...args]);

const first: Event = [0, 1, 'n1', 'lease-kept'];
const cut: Event = [100, 1, 'n2', 'node-lost', { voter: 'n1', failure: 'cut' }];
const crashed: Event = [100.1, 1, 'n2', 'master-crashed', { master: 'n1', silentMs: 900 }];
const elected: readonly Event[] = [
  [100.2, 1, 'n2', 'election-started', { master: 'n1' }],
  [100.3, 1, 'n2', 'promoting', { epoch: 3, lsn: '0/3000060' }],
  [100.5, 3, 'n2', 'master-ready'],
];

describe('the history of masters', { concurrency: false }, () => {
  beforeEach(() => client.query('truncate pgkeeper.events'));

  test("a crash is timed by the new master's clock, whatever the old master's clock shows", async () => {
    await store(first, cut, crashed, ...elected, [-5000, 1, 'n1', 'server-crashed']);
    const [change, ...others] = await changes();
    assert.deepEqual(others, []);
    assert.deepEqual(
      { ...change, steps: change?.steps.map((step) => `${step.node} ${step.code} ${step.offsetMs}`) },
      {
        at: '2026-01-31T14:01:40.500Z',
        epoch: 3,
        from: 'n1',
        to: 'n2',
        reason: 'crash',
        downtimeMs: 500,
        timeline: null,
        lsn: '0/3000060',
        steps: [
          'n1 server-crashed null',
          'n2 node-lost 0',
          'n2 master-crashed 100',
          'n2 election-started 200',
          'n2 promoting 300',
          'n2 master-ready 500',
        ],
      },
    );
  });

  test('a major upgrade has a row, which lasts from the stop until the lease', async () => {
    const upgraded: Event = [208, 3, 'n2', 'upgraded', { stoppedAt: '2026-01-31T14:03:20.000Z' }];
    await store(first, cut, crashed, ...elected, upgraded, [210, 4, 'n2', 'master-ready']);
    await store([300, 4, 'n2', 'upgraded']);
    assert.deepEqual(await summary(), [
      ['n1', 'n2', 'crash', 500],
      ['n2', 'n2', 'upgrade', 10_000],
      ['n2', 'n2', 'upgrade', null],
    ]);
  });

  const timedOut: Event = [98, 1, 'n2', 'node-lost', { voter: 'n1', failure: 'timeout' }];
  const suspected: Event = [
    99,
    1,
    'n2',
    'master-suspected',
    { master: 'n1', silentMs: 3000, failure: 'timeout' },
  ];
  const earlierLoss: Event = [10, 1, 'n2', 'node-lost', { voter: 'n1', failure: 'cut' }];
  const ready: Event = [100.5, 3, 'n2', 'master-ready'];
  const loss = (seconds: number, how: object): Event => [
    seconds,
    1,
    'n2',
    'node-lost',
    { voter: 'n1', ...how },
  ];
  const back = (seconds: number): Event => [seconds, 1, 'n2', 'node-back', { voter: 'n1' }];
  const refused: Event = [99, 1, 'n2', 'master-suspected', { silentMs: 3000, failure: 'refused' }];
  const ofOldMaster = (...codes: readonly string[]) => codes.map((code): Event => [20, 1, 'n1', code]);
  const restartInPlace = [
    ...ofOldMaster('server-stopped', 'server-back'),
    loss(20, { failure: 'planned-stop' }),
    back(21),
  ];
  const backAsStandby = [back(98), refused, loss(99.5, { failure: 'cut', writable: false })];
  const cases: Readonly<Record<string, readonly [readonly Event[], ...(readonly unknown[])[]]>> = {
    'a permit that was spent beside a running worker': [
      [
        first,
        loss(100, { failure: 'cut', withoutLease: true, workerSilent: false }),
        crashed,
        ...elected,
        ...ofOldMaster('server-found-fenced'),
      ],
      ['n1', 'n2', 'lost-lease', 500],
    ],
    'a permit that was spent without a worker': [
      [
        first,
        loss(100, { failure: 'cut', withoutLease: true, workerSilent: true }),
        crashed,
        ...elected,
        ...ofOldMaster('server-found-fenced'),
      ],
      ['n1', 'n2', 'silent-worker', 500],
    ],
    'a crash while the permit is in use': [
      [
        first,
        loss(100, { failure: 'cut', withoutLease: true, workerSilent: false }),
        crashed,
        ...elected,
        ...ofOldMaster('server-crashed'),
      ],
      ['n1', 'n2', 'crash', 500],
    ],
    'a silent master counts from its last answer': [
      [first, timedOut, suspected, ...elected],
      ['n1', 'n2', 'silent-master', 4500],
    ],
    'a silent master that its guard then killed is no crash': [
      [
        first,
        timedOut,
        [99, 1, 'n2', 'master-suspected', { silentMs: 3000, failure: 'refused' }],
        ...elected,
      ],
      ['n1', 'n2', 'silent-master', 4500],
    ],
    'a master that another node still reached was not down yet': [
      [first, timedOut, suspected, [99.5, 1, 'n2', 'master-seen-by-peer'], ...elected],
      ['n1', 'n2', 'silent-master', 1000],
    ],
    'an earlier suspicion that ended is ignored': [
      [first, timedOut, suspected, [99.5, 1, 'n2', 'node-back', { voter: 'n1' }], cut, crashed, ...elected],
      ['n1', 'n2', 'crash', 500],
    ],
    'the downtime is unknown if the event of the lost session is missing': [
      [first, earlierLoss, [11, 1, 'n2', 'node-back', { voter: 'n1' }], crashed, ...elected],
      ['n1', 'n2', 'crash', null],
    ],
    'the downtime is unknown if the worker was restarted during the outage': [
      [first, earlierLoss, [90, 0, 'n2', 'worker-started'], suspected, ...elected],
      ['n1', 'n2', 'silent-master', null],
    ],
    'the old master reports a clean shutdown': [
      [first, cut, crashed, ...elected, [100, 1, 'n1', 'server-stopped']],
      ['n1', 'n2', 'shutdown', 500],
    ],
    'the old master reports a hung server': [
      [first, cut, crashed, ...elected, [100, 1, 'n1', 'server-frozen']],
      ['n1', 'n2', 'hung-server', 500],
    ],
    'an earlier restart of the old master is not the reason': [
      [[1, 1, 'n1', 'server-stopped'], first, cut, crashed, ...elected],
      ['n1', 'n2', 'crash', 500],
    ],
    'a power cut after a restart in place is a silent master': [
      [first, ...restartInPlace, timedOut, suspected, ...elected],
      ['n1', 'n2', 'silent-master', 4500],
    ],
    'a crash after a restart in place is a crash': [
      [first, ...restartInPlace, cut, crashed, ...elected],
      ['n1', 'n2', 'crash', 500],
    ],
    'a fenced server that came back as a standby has not recovered': [
      [
        first,
        ...ofOldMaster('server-frozen', 'server-retired', 'server-back'),
        timedOut,
        suspected,
        ...elected,
      ],
      ['n1', 'n2', 'hung-server', 4500],
    ],
    'a reboot is a shutdown, although the old master reports nothing': [
      [first, loss(96, { failure: 'planned-stop' }), refused, ...elected],
      ['n1', 'n2', 'shutdown', 4500],
    ],
    'a reboot is a shutdown, although the old master came back as a standby and was lost again': [
      [first, loss(96, { failure: 'planned-stop', writable: true }), ...backAsStandby, ...elected],
      ['n1', 'n2', 'shutdown', 4500],
    ],
    'a power cut is a silent master, although the host was back before the election': [
      [first, loss(96, { failure: 'timeout', writable: true }), ...backAsStandby, ...elected],
      ['n1', 'n2', 'silent-master', 4500],
    ],
    "the guard's kill is no crash, even if the next worker reports one": [
      [
        first,
        loss(100, { failure: 'cut', writable: true, workerSilent: true }),
        crashed,
        ...elected,
        ...ofOldMaster('server-crashed'),
      ],
      ['n1', 'n2', 'silent-worker', 500],
    ],
    'a worker that wakes up reports that its guard killed the server': [
      [first, cut, crashed, ...elected, ...ofOldMaster('server-found-fenced', 'server-retired')],
      ['n1', 'n2', 'silent-worker', 500],
    ],
    'a server that died with its worker, and that the guard then fenced': [
      [
        first,
        loss(100, { failure: 'cut', writable: true, workerSilent: false }),
        crashed,
        ...elected,
        ...ofOldMaster('server-found-fenced'),
      ],
      ['n1', 'n2', 'crash', 500],
    ],
    'an aborted handover is not the reason': [
      [first, [5, 1, 'n2', 'handover-received', { master: 'n1' }], cut, crashed, ...elected],
      ['n1', 'n2', 'crash', 500],
    ],
    "an operator's failover": [
      [first, earlierLoss, [100, 1, 'n2', 'operator-failover'], ready],
      ['n1', 'n2', 'operator-failover', 90_500],
    ],
    'a change whose election events are missing has no reason': [
      [first, ready],
      ['n1', 'n2', null, null],
    ],
    'the old master is known after its own events were deleted': [
      [cut, crashed, ...elected],
      ['n1', 'n2', 'crash', 500],
    ],
    'an event that was stored twice is one change': [
      [first, cut, crashed, ...elected, ready],
      ['n1', 'n2', 'crash', 500],
    ],
    'a re-election is no change': [
      [first, [9, 2, 'n1', 'master-ready'], [20, 2, 'n1', 'promoting'], [21, 4, 'n1', 'master-ready']],
    ],
    'a former master that an operator promotes again is no change': [
      [[90, 1, 'n2', 'former-master'], [100, 1, 'n2', 'operator-failover'], ready],
    ],
  };
  for (const [title, [events, ...expected]] of Object.entries(cases))
    test(title, async () => {
      await store(...events);
      assert.deepEqual(await summary(), expected);
    });

  test('the steps of a reboot do not show an earlier restart in place', async () => {
    await store(first, ...restartInPlace, loss(96, { failure: 'planned-stop' }), refused, ...elected);
    const [change] = await changes();
    assert.equal(change?.reason, 'shutdown');
    assert.deepEqual(new Set(change.steps.map(({ node }) => node)), new Set(['n2']));
  });

  test('the command prints a table, JSON and steps, and refuses a bad limit', async () => {
    assert.deepEqual(JSON.parse((await history('--json')).out), []);
    await store(first, cut, crashed, ...elected, [200, 4, 'n3', 'master-ready']);
    assert.deepEqual((await history()).out.trimEnd().split('\n'), [
      'time (UTC)           epoch  from  to  reason  downtime',
      '2026-01-31 14:01:40      3  n1    n2  crash   500 ms',
      '2026-01-31 14:03:20      4  n2    n3  -       -',
    ]);
    assert.match((await history('--verbose')).out, /500 ms\n {2}14:01:40\.000 {2}n2 {2}node-lost: /);
    const newest = await history('--json', '-n', '1');
    assert.match(newest.err, /only the newest 1 change;/);
    const unknown = { reason: null, downtime_ms: null, timeline: null, lsn: null };
    assert.deepEqual(JSON.parse(newest.out), [
      { at: '2026-01-31T14:03:20.000Z', epoch: 4, old_master: 'n2', new_master: 'n3', ...unknown },
    ]);
    assert.equal((await history('-n', 'all')).code, 2);
  });

  test('the view reads the events only through an index', async () => {
    await client.query(`insert into pgkeeper.events (epoch, node, code, sentence)
      select n / 500, 'n' || n % 3, (array['sync-change', 'next-master', 'node-lost'])[1 + n % 7 % 3], ''
      from generate_series(1, 50000) n; analyze pgkeeper.events`);
    const { rows } = await client.query<{ 'QUERY PLAN': string }>('explain select * from pgkeeper.history');
    const plan = rows.map((row) => row['QUERY PLAN']).join('\n');
    assert.match(plan, /events_history/);
    assert.doesNotMatch(plan, /Seq Scan on events|events_pkey/);
  });
});

describe('the lag history', { concurrency: false }, () => {
  const upkeep = { records: true, retentionMs: 3_600_000, timeoutMs };
  const count = async () => (await client.query('select from pgkeeper.lag_history')).rows.length;
  const insert = (select: string) =>
    client.query(`insert into pgkeeper.lag_samples (master, state, name, at, replication_lag, apply_lag, time_lag)
      select 'n1', 'streaming', ${select}`);

  before(() =>
    servers.master.query(
      `${byHand} insert into pgkeeper.node_info (name, conninfo) values ('n2', 'host=127.0.0.1 port=1')`,
    ),
  );
  beforeEach(() => client.query('truncate pgkeeper.lag_samples'));

  test('a disconnected standby is recorded with unknown lag', async () => {
    assert.equal(await maintainLagHistory(client, upkeep), null);
    const { rows } = await client.query('select master, name, state, apply_lag from pgkeeper.lag_history');
    assert.deepEqual(rows, [{ master: 'n1', name: 'n2', state: 'disconnected', apply_lag: null }]);
  });

  test('samples beyond the retention or the row limit are deleted, also while sampling is off', async () => {
    await insert(`'n2', now() - n * interval '25 min', 0, 0, null from generate_series(1, 4) n`);
    await maintainLagHistory(client, { ...upkeep, records: false });
    assert.equal(await count(), 2);
    await client.query(
      `select setval('pgkeeper.lag_samples_id_seq', min(id) + $1 - 1) from pgkeeper.lag_samples`,
      [maxLagSamples],
    );
    await maintainLagHistory(client, upkeep);
    assert.equal(await count(), 2, 'one was added, and the first one deleted');
  });

  test('a series is bounded and keeps the peaks', async () => {
    await insert(`name, now() - n * interval '1 s', 5, case when n = 777 then 1000 else 0 end, interval '2 s'
      from generate_series(1, 5000) n, unnest(array['n3', 'n2']) name`);
    const found = await readLagHistory(client, { timeoutMs, points: 60 });
    assert.ok(found.kind === 'lag-history');
    assert.deepEqual(
      found.series.map(({ name, points }) => [name, points.length]),
      [
        ['n2', 60],
        ['n3', 60],
      ],
    );
    const peaks = found.series[0]?.points.filter(({ lagBytes }) => lagBytes !== 5);
    assert.deepEqual(
      peaks?.map((point) => [point.lagBytes, point.flushLagBytes, point.timeLagMs]),
      [[1005, 5, 2000]],
    );
  });

  test('sampling waits neither for a lock nor for a synchronous standby', async () => {
    const other = await servers.master.connect();
    try {
      await other.query('begin; lock table pgkeeper.lag_samples in share mode');
      await assert.rejects(maintainLagHistory(client, upkeep), { code: '55P03' });
    } finally {
      await other.end();
    }
    const { rows } = await client.query('show synchronous_commit');
    assert.deepEqual(rows, [{ synchronous_commit: 'local' }]);
  });

  test('a missing privilege is reported', async () => {
    await client.query('set role stranger');
    const found = [
      await maintainLagHistory(client, upkeep),
      await readLagHistory(client, { timeoutMs }),
      await readHistory(client, { timeoutMs }),
    ];
    await client.query('reset role');
    for (const one of found) assert.equal(one?.kind === 'unavailable' && one.cause, 'missing-privilege');
  });

  test('an older registry is logged once, and sampling begins after the upgrade', async () => {
    await client.query(`alter table pgkeeper.lag_samples rename to hidden_samples;
      drop view pgkeeper.history; alter view pgkeeper.lag_history rename to hidden_history`);
    assert.equal((await readLagHistory(client, { timeoutMs })).kind, 'unavailable');
    const command = await history();
    assert.equal(command.code, 1);
    assert.match(command.err, /pgkeeper\.history does not exist.*pgkeeper migrate/);
    const logged: unknown[] = [];
    const log = (message: unknown) => void logged.push(message);
    const sampler = {
      settings: () => ({ lagHistoryIntervalMs: 10, lagHistoryRetentionMs: 60_000 }),
      logger: { info: log },
      warnings: new Warnings(log),
      mayWrite: () => true,
    };
    for (let run = 0; run < 4; run++) await sampleLag(client, sampler);
    assert.equal(logged.length, 1);
    assert.match(String(logged[0]), /lag_history does not exist/);
    await servers.master.query(`alter table pgkeeper.hidden_samples rename to lag_samples;
      alter view pgkeeper.hidden_history rename to lag_history`);
    await sampleLag(client, sampler);
    assert.equal(logged.length, 2);
    assert.ok((await count()) > 0);
  });
});
