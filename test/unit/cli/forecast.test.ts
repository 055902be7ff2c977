/** What `explain` predicts for a given poll of the cluster. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Explanation } from '../../../src/cli/commands/explain.js';
import { formatLines } from '../../../src/cli/commands/explain.js';
import { failoverJson } from '../../../src/cli/commands/failover.js';
import { outageLines } from '../../../src/cluster/diagnosis/forecast/outage.js';
import { predictFailover } from '../../../src/cluster/diagnosis/moves/failover.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { clusterOf, gone, type NodeChanges, noObstacles, voterOf } from '../../support/cluster-polls.js';
import { explained } from '../../support/diagnosis.js';

test('with equal data the node named first in synchronous_standby_names would be promoted', () => {
  const forecast = explained(clusterOf());
  assert.equal(forecast.would_promote, 'n2');
  assert.match(forecast.why, /both have the same data, and n2 is named first/);
  assert.deepEqual(
    forecast.places.map(({ name, place }) => [name, place]),
    [
      ['n2', 1],
      ['n3', 2],
    ],
  );
  assert.deepEqual(forecast.blocked_by, []);
  assert.deepEqual(forecast.votes, { voters: 3, needed: 2, reachable: 2 });
  assert.equal(forecast.commits.must_be_present, 2, '|R| - k + 1');
});

test('a little more WAL counts only once the master is gone, and the difference is shown', () => {
  const n3 = { observation: { received: parseLsn('0/5000400') } };
  assert.equal(explained(clusterOf({ n3 })).would_promote, 'n2');
  const forecast = explained(clusterOf({ n1: { failure: gone }, n3 }));
  assert.equal(forecast.would_promote, 'n3');
  assert.match(forecast.why, /n3 has received 1\.0 kB more than n2/);
});

test('with equal data priority decides, and priority 0 is never promoted', () => {
  const higher = explained(clusterOf({ n3: { observation: { priority: 200 } } }));
  assert.equal(higher.would_promote, 'n3');
  const never = explained(clusterOf({ n2: { observation: { priority: 0 } } }));
  assert.equal(never.would_promote, 'n3');
  assert.match(never.places.find((one) => one.name === 'n2')?.reason ?? '', /priority 0/);
});

test('a member of the synchronous set ranks before other nodes', () => {
  const of = { syncMembers: ['n3'], syncNeeded: 1, syncWished: 1 };
  const forecast = explained(clusterOf({}, of));
  assert.equal(forecast.would_promote, 'n3');
  assert.match(forecast.why, /n3 is a member of the synchronous set, n2 is not/);
});

test('a node without a worker is not promoted, and the reason is shown', () => {
  const forecast = explained(clusterOf({ n2: { state: null } }));
  assert.equal(forecast.would_promote, 'n3');
  assert.match(forecast.places.find((one) => one.name === 'n2')?.reason ?? '', /no running worker/);
});

test('one standby lost: no majority and missing commits both block', () => {
  const forecast = explained(clusterOf({ n2: { failure: gone } }));
  assert.equal(forecast.would_promote, null);
  assert.match(forecast.blocked_by.join('\n'), /no majority: 1 of 3/);
  assert.match(forecast.blocked_by.join('\n'), /it would wait for n2, or for n1, the last master$/);
  const text = formatLines(forecast).join('\n').replace(/\s+/g, ' ');
  assert.match(text, /Would be blocked: no majority/);
  assert.doesNotMatch(text, /\bBlocked:/, 'nothing is blocked while there is a master');
  assert.match(text, /Outage: until a node can be promoted/);
  assert.doesNotMatch(text, /writes resume within/, 'no node would take over');
});

test('the operator gets a fix only if no election can succeed', () => {
  const lost = { failure: gone } as const;
  assert.match(
    textOf(explained(clusterOf({ n1: lost, n2: lost }))),
    /Fix: .* pgkeeper failover n3 --dry-run/,
  );
  assert.equal(explained(clusterOf({ n1: lost })).way_out, null);
});

test('an election waits for a lost synchronous standby, or for the last master', () => {
  const lost = { failure: gone } as const;
  const both = explained(clusterOf({ n1: lost, n2: lost }));
  assert.deepEqual(both.commits.awaited, ['n2', 'n1']);
  assert.match(both.blocked_by.join('\n'), /could be missing: waits for n2, or for n1, the last master$/);
  const back = explained(clusterOf({ n1: { observation: { inRecovery: true } }, n2: lost }));
  assert.equal(back.commits.satisfied, true);
  assert.equal(back.would_promote, 'n1');
});

test('in degraded mode the election waits for the old master', () => {
  const forecast = explained(clusterOf({ n1: { failure: gone } }, { syncNeeded: 0 }));
  assert.equal(forecast.would_promote, null);
  assert.match(forecast.blocked_by.join(), /degraded.*n1/);
  assert.equal(forecast.master_alive, false);
  assert.match(formatLines(forecast).join('\n').replace(/\s+/g, ' '), /Blocked: .*; waits for n1\./);
});

test('the line about acknowledged commits depends on the replication mode', () => {
  const textFor = (of: Parameters<typeof clusterOf>[1]) =>
    formatLines(explained(clusterOf({}, of)))
      .join('\n')
      .replace(/\s+/g, ' ');
  assert.match(
    textFor({}),
    /commits: every commit is on at least 1 of n2, n3\. Of these nodes: 2 needed, 2 available/,
  );
  for (const syncMembers of [['n2', 'n3'], []]) {
    const degraded = textFor({ syncNeeded: 0, syncMembers });
    assert.match(degraded, /degraded: until a synchronous standby is back, only n1 has all of them\./);
    assert.doesNotMatch(degraded, /replication is off|Of these nodes/);
  }
  const none = { syncWished: 0, syncNeeded: 0, syncMembers: [] };
  assert.match(textFor(none), /replication is off/);
});

test('the former master ranks first when it returns as a standby with its data', () => {
  const forecast = explained(clusterOf({ n1: { observation: { inRecovery: true } } }));
  assert.equal(forecast.would_promote, 'n1');
});

test('a fenced node that was not the master is not a candidate', () => {
  const forecast = explained(clusterOf({ n2: { observation: { fenced: true } } }));
  assert.match(forecast.places.find((one) => one.name === 'n2')?.reason ?? '', /fenced/);
});

test('the outage estimate uses the settings of the best candidate', () => {
  const keeperSettings = { keepalive_time: '1s', fencing_command: 'fence', command_timeout: '20s' };
  const outage = explained(clusterOf({ n2: { poll: { keeperSettings } } })).outage ?? assert.fail();
  assert.equal(outage.failover_time_ms, 3000);
  assert.equal(outage.fencing_command_ms, 20_000);
  assert.ok(outage.crash_ms < outage.silence_ms);
  assert.ok(outage.silence_ms > 3000);
  assert.match(outageLines(outage).join('\n'), /T = 3s.*\n.*fencing_command, at most 20s/);
});

test('a blocked candidate is named only while there is no master', () => {
  const lost = { failure: gone } as const;
  const blocked = explained(clusterOf({ n1: lost, n2: { state: 'standby:blocked' } }));
  assert.deepEqual(blocked.blocked_by, []);
  assert.match(
    blocked.warnings.join(),
    /n2 is in the state standby:blocked.*election-blocked.*fencing_command/,
  );
  assert.deepEqual(explained(clusterOf({ n1: lost })).warnings, []);
  assert.deepEqual(explained(clusterOf({ n2: { state: 'standby:blocked' } })).warnings, []);
});

test('with two voters and quorum = survivor, a crash is detected only by the timeout', () => {
  const pair = [voterOf('n1', 1), voterOf('n2', 2)];
  const survivor = { poll: { keeperSettings: { quorum: 'survivor' } } };
  const forecast = explained(
    clusterOf({ n1: survivor, n2: survivor }, { voters: pair, nodes: pair, syncMembers: ['n2'] }),
  );
  assert.equal(forecast.outage?.fast_failover, false);
  const outage = forecast.outage ?? assert.fail();
  assert.match(
    outageLines(outage).join(' '),
    /only by the timeout, because there are only two voters, and quorum is survivor;/,
  );
  const slow = { poll: { keeperSettings: { fast_failover: 'off' } } };
  assert.match(
    outageLines(explained(clusterOf({ n2: slow })).outage ?? assert.fail()).join(' '),
    /only by the timeout, because fast_failover is off;/,
  );
  assert.deepEqual(forecast.blocked_by, []);
  assert.match(forecast.warnings.join(), /a network split can result in two masters/);
  assert.deepEqual(explained(clusterOf()).warnings, []);
});

const never = { observation: { priority: 0 } } as const;
const textOf = (forecast: Explanation) => formatLines(forecast).join('\n').replace(/\s+/g, ' ');

test('priority 0 on every standby is reported in advance, with the fix', () => {
  const forecast = explained(clusterOf({ n2: never, n3: never }));
  assert.equal(forecast.would_promote, null);
  assert.match(
    textOf(forecast),
    /no node would be promoted\..*Would be blocked: no node may be promoted: .*priority/,
  );
  assert.match(textOf(forecast), /Fix: allow one with: pgkeeper priority n2 100\./);
  // The priority of an unreachable node is known if set_priority has stored it.
  const nodes = ['n1', 'n2', 'n3'].map((name, i) => ({
    ...voterOf(name, i + 1),
    priority: i === 0 ? 100 : 0,
  }));
  assert.match(textOf(explained(clusterOf({ n2: { failure: gone } }, { nodes }))), /priority n3 100/);
});

test('with priority 0 everywhere and a dead master, the fix is to start it or to name a node', () => {
  const forecast = explained(clusterOf({ n1: { failure: gone }, n2: never, n3: never }));
  assert.match(textOf(forecast), / Blocked: no node may be promoted: .*priority/);
  assert.match(textOf(forecast), /Fix: start n1 again; if it is lost, pgkeeper failover n2 /);
});

test('a failover to a node of priority 0 needs no --accept-data-loss; other blockers do', () => {
  const accepted = (n3: NodeChanges) => {
    const cluster = clusterOf({ n1: { failure: gone }, n2: never, n3 });
    const node = cluster.nodes.find(({ voter }) => voter.name === 'n2') ?? assert.fail();
    return predictFailover(cluster, node).needs_acceptance;
  };
  assert.equal(accepted(never), false);
  assert.equal(accepted({ failure: gone }), true, 'no majority, and n3 may have commits that n2 lacks');
});

const pausedNodes = ['n1', 'n2', 'n3'].map((name, i) => ({ ...voterOf(name, i + 1), pause: 'on' as const }));

test('a failover in a pause needs --accept-data-loss only if the old master may still commit', () => {
  const outlook = (n1: NodeChanges, of: Parameters<typeof clusterOf>[1] = {}) => {
    const cluster = clusterOf({ n1 }, { nodes: pausedNodes, ...of });
    const node = cluster.nodes.find(({ voter }) => voter.name === 'n2') ?? assert.fail();
    const {
      blocked_by: blocked,
      unfenced,
      needs_acceptance: needed,
    } = failoverJson(predictFailover(cluster, node));
    assert.match(blocked.join(), /^the cluster is paused/);
    return [unfenced, needed];
  };
  const off = { syncWished: 0, syncNeeded: 0, syncMembers: [] };
  assert.deepEqual(outlook({ failure: gone }), [null, false]);
  assert.deepEqual(outlook({ failure: gone }, off), ['n1', true]);
  assert.deepEqual(outlook({ observation: { inRecovery: true } }, off), [null, false]);
});

test('accepting data loss in a pause warns about the old master, even with sync on', () => {
  const cluster = clusterOf({ n1: { failure: gone }, n3: { failure: gone } }, { nodes: pausedNodes });
  const node = cluster.nodes.find(({ voter }) => voter.name === 'n2') ?? assert.fail();
  assert.equal(predictFailover(cluster, node).unfenced, 'n1');
});

test('priorities are not blamed if a node is above 0, the former master is back, or they are unknown', () => {
  for (const changes of [
    { n2: never },
    { n1: { observation: { inRecovery: true } }, n2: never, n3: never },
    { n2: { failure: gone }, n3: { failure: gone } },
  ]) {
    const forecast = explained(clusterOf(changes));
    assert.equal(forecast.way_out, null);
    assert.doesNotMatch(forecast.blocked_by.join(), /priority/);
  }
});

test('the votes needed follow the quorum setting of the best candidate', () => {
  const pair = [voterOf('n1', 1), voterOf('n2', 2)];
  const of = { voters: pair, nodes: pair, syncMembers: ['n2'] };
  const strict = { poll: { keeperSettings: { quorum: 'strict' } } };
  const auto = explained(clusterOf({ n1: strict }, of));
  assert.equal(auto.would_promote, 'n2', 'n2 has quorum = auto');
  assert.equal(auto.votes.needed, 1);
  assert.match(auto.warnings.join(), /strict on n1 and auto on n2/);
  const blocked = explained(clusterOf({ n2: strict }, of));
  assert.deepEqual([blocked.would_promote, blocked.votes.needed], [null, 2]);
  const survivor = { poll: { keeperSettings: { quorum: 'survivor' } } };
  assert.equal(explained(clusterOf({ n1: survivor }, of)).would_promote, null, 'n1 would not hand over');
  const silent = explained(clusterOf({ n1: { failure: gone }, n2: survivor }, of));
  assert.equal(silent.would_promote, 'n2');
});

test('a witness whose cluster state was deleted does not count for the majority', () => {
  const identity = { token: 't', systemIdentifier: '7', timeline: 2, address: '' };
  const voters = [voterOf('n1', 1), voterOf('n2', 2), { ...voterOf('w1', 3, 'witness'), identity }];
  const of = { voters, nodes: voters, syncMembers: ['n2'] };
  assert.equal(explained(clusterOf({ w1: { observation: { inRecovery: false } } }, of)).would_promote, 'n2');
  assert.equal(explained(clusterOf({}, of)).would_promote, null, 'nor does one that is a standby now');
  const emptied = explained(clusterOf({ w1: { observation: { inRecovery: false, registry: null } } }, of));
  assert.deepEqual([emptied.would_promote, emptied.votes.reachable], [null, 1]);
});

const delayedBy = (applyDelayMs: number) => ({ poll: { obstacleFacts: { ...noObstacles, applyDelayMs } } });

test('a delayed standby blocks a failover only where the majority or the synchronous set needs it', () => {
  const voters = ['n1', 'n2', 'n3', 'n4', 'n5'].map((name, i) => voterOf(name, i + 1));
  const five = { voters, nodes: voters, syncMembers: ['n2', 'n3', 'n4', 'n5'] };
  const n2 = delayedBy(3_600_000);
  assert.equal(explained(clusterOf({ n2 }, { syncMembers: ['n3'] })).would_promote, null, 'the majority');
  assert.equal(explained(clusterOf({ n2 }, five)).would_promote, null, 'ANY 1 needs every member');
  const spare = explained(clusterOf({ n2 }, { ...five, syncNeeded: 2, syncWished: 2 }));
  assert.deepEqual([spare.would_promote, spare.way_out], ['n3', null]);
  assert.match(spare.warnings.join(), /n2 has recovery_min_apply_delay = 1h/);
});

test('a short delay, or one with nothing left to replay after the crash, is a warning', () => {
  for (const changes of [{ n3: delayedBy(2000) }, { n1: { failure: gone }, n3: delayedBy(3_600_000) }]) {
    const forecast = explained(clusterOf(changes));
    assert.equal(forecast.would_promote, 'n2');
    assert.match(forecast.warnings.join(), /n3 has recovery_min_apply_delay/);
  }
});

/** Promoted by hand before the end of n2's WAL, and written to since. */
const promotedByHand = {
  timeline: 3,
  forkedAt: parseLsn('0/4000000'),
  received: parseLsn('0/9000000'),
  replayed: parseLsn('0/9000000'),
};

test('a node that was promoted by hand is not recommended, and failover to it warns and needs acceptance', () => {
  const cluster = clusterOf({ n1: { failure: gone }, n3: { observation: promotedByHand } });
  const lacks = /n3 may lack acknowledged commits: .* at 0\/4000000, and the WAL after that is on n2/;
  assert.equal(explained(cluster).would_promote, 'n2');
  assert.match(textOf(explained(cluster)), lacks);
  const [, whole, forked] = cluster.nodes.map((node) => predictFailover(cluster, node));
  assert.deepEqual([whole?.lacks_commits, whole?.needs_acceptance], [null, false]);
  assert.match(forked?.lacks_commits ?? '', lacks);
  assert.equal(forked?.needs_acceptance, true);
});

test('a restored node is not counted, and advice that names a doubtful node includes a warning', () => {
  const n1 = { failure: gone };
  const restored = { observation: { diverged: true } };
  assert.equal(explained(clusterOf({ n1, n3: restored })).would_promote, null);
  const { forkedAt: _, ...unknownFork } = promotedByHand;
  const alone = explained(clusterOf({ n1, n2: n1, n3: { observation: unknownFork } }));
  assert.match(alone.way_out ?? '', /pgkeeper failover n3 .*n3 may lack acknowledged commits/);
  const n2 = { observation: { ...promotedByHand, priority: 0 } };
  assert.match(explained(clusterOf({ n1, n2, n3: never })).way_out ?? '', /pgkeeper failover n3 /);
});

test('a standby whose replay is held up goes after the others, and that is the reason given', () => {
  const forecast = explained(clusterOf({ n2: { observation: { replayHeldUp: true } } }));
  assert.equal(forecast.would_promote, 'n3');
  assert.match(forecast.why, /replay is held up on n2/);
});

test('a needed standby with an apply delay is reported as the only cause', () => {
  const forecast = explained(clusterOf({ n3: delayedBy(3_600_000) }));
  assert.equal(forecast.would_promote, null);
  assert.equal(forecast.blocked_by.length, 1);
  assert.match(textOf(forecast), /depends on n3\. Would be blocked: n3 has recovery_min_apply_delay = 1h/);
  assert.doesNotMatch(textOf(forecast), /1 of 3|1 available|no majority|could be missing/);
});

test('a blocker that would remain without the apply delay is still reported', () => {
  const { blocked_by: blocked } = explained(clusterOf({ n2: { failure: gone }, n3: delayedBy(3_600_000) }));
  assert.match(blocked.join('\n'), /^n3 has recovery_min_apply_delay.*\nno majority: 1 of 3/);
});

test('replay that a higher limit on the master has paused needs a restart, not a resume', () => {
  const withLimit = (value: number) => ({
    obstacleFacts: { ...noObstacles, limits: { max_connections: value, max_wal_senders: 10 } },
  });
  const n3 = { observation: { replayPaused: true }, poll: withLimit(100) };
  const text = textOf(explained(clusterOf({ n1: { poll: withLimit(150) }, n3 })));
  assert.match(text, /replay on n3 is paused because max_connections is 100 there and 150 on the master/);
  assert.match(text, /raise the setting and restart the standby.* ALTER SYSTEM SET max_connections = 150;/);
  assert.doesNotMatch(text, /pg_wal_replay_resume|max_wal_senders/);
  assert.match(textOf(explained(clusterOf({ n1: { poll: withLimit(100) }, n3 }))), /pg_wal_replay_resume/);
});
