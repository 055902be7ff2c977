/** What `explain` foresees from looks at the nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Forecast, forecastOf, outageLines } from '../../../src/cli/cluster/forecast.js';
import { linesOf } from '../../../src/cli/commands/explain.js';
import { outlookOf } from '../../../src/cli/commands/failover.js';
import { parseLsn } from '../../../src/core/formats/lsn.js';
import { clusterOf, gone, type NodeChanges, noObstacles, voterOf } from '../../support/cluster-looks.js';

test('with equal data the node named first in synchronous_standby_names would be promoted', () => {
  const forecast = forecastOf(clusterOf());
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

test('who has received more goes first, and by how much is told', () => {
  const forecast = forecastOf(clusterOf({ n3: { observation: { received: parseLsn('0/5000400') } } }));
  assert.equal(forecast.would_promote, 'n3');
  assert.match(forecast.why, /n3 has received 1\.0 kB more than n2/);
});

test('with equal data priority decides, and 0 is never', () => {
  const higher = forecastOf(clusterOf({ n3: { observation: { priority: 200 } } }));
  assert.equal(higher.would_promote, 'n3');
  const never = forecastOf(clusterOf({ n2: { observation: { priority: 0 } } }));
  assert.equal(never.would_promote, 'n3');
  assert.match(never.places.find((one) => one.name === 'n2')?.reason ?? '', /priority 0/);
});

test('a member of the synchronous set goes before one that is none', () => {
  const of = { syncMembers: ['n3'], syncNeeded: 1, syncWished: 1 };
  const forecast = forecastOf(clusterOf({}, of));
  assert.equal(forecast.would_promote, 'n3');
  assert.match(forecast.why, /n3 is a member of the synchronous set, n2 is not/);
});

test('a node without a worker is not promoted, and that is said', () => {
  const forecast = forecastOf(clusterOf({ n2: { state: null } }));
  assert.equal(forecast.would_promote, 'n3');
  assert.match(forecast.places.find((one) => one.name === 'n2')?.reason ?? '', /no running worker/);
});

test('one standby lost: no majority and missing commits both block', () => {
  const forecast = forecastOf(clusterOf({ n2: { failure: gone } }));
  assert.equal(forecast.would_promote, null);
  assert.match(forecast.blocked_by.join('\n'), /no majority: 1 of 3/);
  assert.match(forecast.blocked_by.join('\n'), /it would wait for n2, or for n1, the last master$/);
  const text = linesOf(forecast).join('\n').replace(/\s+/g, ' ');
  assert.match(text, /Would be blocked: no majority/);
  assert.doesNotMatch(text, /\bBlocked:/, 'nothing is blocked while there is a master');
  assert.match(text, /Outage: for as long as nobody can be promoted/);
  assert.doesNotMatch(text, /writes again within/, 'nobody would take over');
});

test('without a master and a majority it says what an operator can do, and not where an election will do', () => {
  const lost = { failure: gone } as const;
  assert.match(
    textOf(forecastOf(clusterOf({ n1: lost, n2: lost }))),
    /Way out: .* pgkeeper failover n3 --dry-run/,
  );
  assert.equal(forecastOf(clusterOf({ n1: lost })).way_out, null);
});

test('a lost member of R is awaited, and so is the last master, whose data have every acknowledged commit', () => {
  const lost = { failure: gone } as const;
  const both = forecastOf(clusterOf({ n1: lost, n2: lost }));
  assert.deepEqual(both.commits.awaited, ['n2', 'n1']);
  assert.match(both.blocked_by.join('\n'), /could be missing: waits for n2, or for n1, the last master$/);
  const back = forecastOf(clusterOf({ n1: { observation: { inRecovery: true } }, n2: lost }));
  assert.equal(back.commits.satisfied, true);
  assert.equal(back.would_promote, 'n1');
});

test('while degraded only the old master may come back, and it is named', () => {
  const forecast = forecastOf(clusterOf({ n1: { failure: gone } }, { syncNeeded: 0 }));
  assert.equal(forecast.would_promote, null);
  assert.match(forecast.blocked_by.join(), /degraded.*n1/);
  assert.equal(forecast.master_alive, false);
  assert.match(linesOf(forecast).join('\n').replace(/\s+/g, ' '), /Blocked: .*; waits for n1\./);
});

test('what is said of acknowledged commits follows the mode of replication, with members or without', () => {
  const said = (of: Parameters<typeof clusterOf>[1]) =>
    linesOf(forecastOf(clusterOf({}, of)))
      .join('\n')
      .replace(/\s+/g, ' ');
  assert.match(said({}), /commits: each is on at least 1 of \{n2, n3\}\. 2 of these must be there/);
  for (const syncMembers of [['n2', 'n3'], []]) {
    const degraded = said({ syncNeeded: 0, syncMembers });
    assert.match(degraded, /degraded: until a wished standby is back only n1 has all of them\./);
    assert.doesNotMatch(degraded, /replication is off|of these must be there/);
  }
  const none = { syncWished: 0, syncNeeded: 0, syncMembers: [] };
  assert.match(said(none), /replication is off/);
});

test('the former master, back as a standby with its data, is let first', () => {
  const forecast = forecastOf(clusterOf({ n1: { observation: { inRecovery: true } } }));
  assert.equal(forecast.would_promote, 'n1');
});

test('a fenced node that was not the master is no candidate', () => {
  const forecast = forecastOf(clusterOf({ n2: { observation: { fenced: true } } }));
  assert.match(forecast.places.find((one) => one.name === 'n2')?.reason ?? '', /fenced/);
});

test('the bound on the outage follows the settings of who would be promoted', () => {
  const keeperSettings = { keepalive_time: '1s', fencing_command: 'fence', command_timeout: '20s' };
  const outage = forecastOf(clusterOf({ n2: { look: { keeperSettings } } })).outage ?? assert.fail();
  assert.equal(outage.failover_time_ms, 3000);
  assert.equal(outage.fencing_command_ms, 20_000);
  assert.ok(outage.crash_ms < outage.silence_ms);
  assert.ok(outage.silence_ms > 3000);
  assert.match(outageLines(outage).join('\n'), /T = 3s.*\n.*fencing_command, at most 20s/);
});

test('who is held up by its own fencing_command is named, and only while there is no master', () => {
  const lost = { failure: gone } as const;
  const blocked = forecastOf(clusterOf({ n1: lost, n2: { state: 'standby:blocked' } }));
  assert.deepEqual(blocked.blocked_by, []);
  assert.match(
    blocked.warnings.join(),
    /n2 is standby:blocked all the same.*election-blocked.*fencing_command/,
  );
  assert.deepEqual(forecastOf(clusterOf({ n1: lost })).warnings, []);
  assert.deepEqual(forecastOf(clusterOf({ n2: { state: 'standby:blocked' } })).warnings, []);
});

test('with two voters a crash is treated like silence', () => {
  const pair = [voterOf('n1', 1), voterOf('n2', 2)];
  const forecast = forecastOf(clusterOf({}, { voters: pair, nodes: pair, syncMembers: ['n2'] }));
  assert.equal(forecast.outage?.fast_failover, false);
  const outage = forecast.outage ?? assert.fail();
  assert.match(outageLines(outage).join(' '), /like silence, since there are only two voters;/);
  const slow = { look: { keeperSettings: { fast_failover: 'off' } } };
  assert.match(
    outageLines(forecastOf(clusterOf({ n2: slow })).outage ?? assert.fail()).join(' '),
    /like silence, since fast_failover is off;/,
  );
  assert.deepEqual(forecast.blocked_by, []);
  assert.match(forecast.warnings.join(), /a split can give two masters/);
  assert.deepEqual(forecastOf(clusterOf()).warnings, []);
});

const never = { observation: { priority: 0 } } as const;
const textOf = (forecast: Forecast) => linesOf(forecast).join('\n').replace(/\s+/g, ' ');

test('where every node but the master has priority 0 that is said beforehand, with the way out', () => {
  const forecast = forecastOf(clusterOf({ n2: never, n3: never }));
  assert.equal(forecast.would_promote, null);
  assert.match(
    textOf(forecast),
    /nobody would be promoted\..*Would be blocked: nobody may be promoted: .*priority/,
  );
  assert.match(textOf(forecast), /Way out: pgkeeper priority n2 100 /);
  // Also of a node that does not answer, where set_priority says it.
  const nodes = ['n1', 'n2', 'n3'].map((name, i) => ({
    ...voterOf(name, i + 1),
    priority: i === 0 ? 100 : 0,
  }));
  assert.match(textOf(forecastOf(clusterOf({ n2: { failure: gone } }, { nodes }))), /priority n3 100/);
});

test('and when the master is dead, what the operator does: start it, or name a node', () => {
  const forecast = forecastOf(clusterOf({ n1: { failure: gone }, n2: never, n3: never }));
  assert.match(textOf(forecast), / Blocked: nobody may be promoted: .*priority/);
  assert.match(textOf(forecast), /Way out: start n1 again; if it is lost, pgkeeper failover n2 /);
});

test('to name a node of priority 0 is no loss to accept; what else stands against it is', () => {
  const accepted = (n3: NodeChanges) => {
    const cluster = clusterOf({ n1: { failure: gone }, n2: never, n3 });
    const node = cluster.nodes.find(({ voter }) => voter.name === 'n2') ?? assert.fail();
    return outlookOf(cluster, node).needs_acceptance;
  };
  assert.equal(accepted(never), false);
  assert.equal(accepted({ failure: gone }), true, 'no majority, and n3 may have what n2 has not');
});

const pausedNodes = ['n1', 'n2', 'n3'].map((name, i) => ({ ...voterOf(name, i + 1), pause: 'on' as const }));

test('a pause ends with the failover and is no loss to accept, unless its master may take writes unseen', () => {
  const outlook = (n1: NodeChanges, of: Parameters<typeof clusterOf>[1] = {}) => {
    const cluster = clusterOf({ n1 }, { nodes: pausedNodes, ...of });
    const node = cluster.nodes.find(({ voter }) => voter.name === 'n2') ?? assert.fail();
    const { blocked_by: blocked, unfenced, needs_acceptance: needed } = outlookOf(cluster, node);
    assert.match(blocked.join(), /^the cluster is paused/);
    return [unfenced, needed];
  };
  const off = { syncWished: 0, syncNeeded: 0, syncMembers: [] };
  assert.deepEqual(outlook({ failure: gone }), [null, false]);
  assert.deepEqual(outlook({ failure: gone }, off), ['n1', true]);
  assert.deepEqual(outlook({ observation: { inRecovery: true } }, off), [null, false]);
});

test('a loss that is accepted in a pause warns of the master, though the row here says that sync is on', () => {
  const cluster = clusterOf({ n1: { failure: gone }, n3: { failure: gone } }, { nodes: pausedNodes });
  const node = cluster.nodes.find(({ voter }) => voter.name === 'n2') ?? assert.fail();
  assert.equal(outlookOf(cluster, node).unfenced, 'n1');
});

test('one node above 0, the former master back, or nodes that do not say: nothing of priorities', () => {
  for (const changes of [
    { n2: never },
    { n1: { observation: { inRecovery: true } }, n2: never, n3: never },
    { n2: { failure: gone }, n3: { failure: gone } },
  ]) {
    const forecast = forecastOf(clusterOf(changes));
    assert.equal(forecast.way_out, null);
    assert.doesNotMatch(forecast.blocked_by.join(), /priority/);
  }
});

test('how many votes are needed follows the quorum of who would be promoted, not that of any node', () => {
  const pair = [voterOf('n1', 1), voterOf('n2', 2)];
  const of = { voters: pair, nodes: pair, syncMembers: ['n2'] };
  const strict = { look: { keeperSettings: { quorum: 'strict' } } };
  const auto = forecastOf(clusterOf({ n1: strict }, of));
  assert.equal(auto.would_promote, 'n2', 'n2 has auto, and goes by that');
  assert.equal(auto.votes.needed, 1);
  assert.match(auto.warnings.join(), /strict on n1 and auto on n2/);
  const blocked = forecastOf(clusterOf({ n2: strict }, of));
  assert.deepEqual([blocked.would_promote, blocked.votes.needed], [null, 2]);
  const silent = forecastOf(clusterOf({ n1: { ...strict, failure: gone } }, of));
  assert.equal(silent.would_promote, 'n2');
});

test('a witness whose row was deleted makes no majority', () => {
  const voters = [voterOf('n1', 1), voterOf('n2', 2), voterOf('w1', 3, 'witness')];
  const of = { voters, nodes: voters, syncMembers: ['n2'] };
  assert.equal(forecastOf(clusterOf({}, of)).would_promote, 'n2');
  const emptied = forecastOf(clusterOf({ w1: { observation: { registry: null } } }, of));
  assert.deepEqual([emptied.would_promote, emptied.votes.reachable], [null, 1]);
});

const delayedBy = (applyDelayMs: number) => ({ look: { obstacleFacts: { ...noObstacles, applyDelayMs } } });

test('a delayed standby blocks a failover only where the majority or the synchronous set needs it', () => {
  const voters = ['n1', 'n2', 'n3', 'n4', 'n5'].map((name, i) => voterOf(name, i + 1));
  const five = { voters, nodes: voters, syncMembers: ['n2', 'n3', 'n4', 'n5'] };
  const n2 = delayedBy(3_600_000);
  assert.equal(forecastOf(clusterOf({ n2 }, { syncMembers: ['n3'] })).would_promote, null, 'the majority');
  assert.equal(forecastOf(clusterOf({ n2 }, five)).would_promote, null, 'ANY 1 needs every member');
  const spare = forecastOf(clusterOf({ n2 }, { ...five, syncNeeded: 2, syncWished: 2 }));
  assert.deepEqual([spare.would_promote, spare.way_out], ['n3', null]);
  assert.match(spare.warnings.join(), /n2 has recovery_min_apply_delay = 1h/);
});

test('a short delay, or one with nothing left to replay after the crash, is a warning', () => {
  for (const changes of [{ n3: delayedBy(2000) }, { n1: { failure: gone }, n3: delayedBy(3_600_000) }]) {
    const forecast = forecastOf(clusterOf(changes));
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
  assert.equal(forecastOf(cluster).would_promote, 'n2');
  assert.match(textOf(forecastOf(cluster)), lacks);
  const [, whole, forked] = cluster.nodes.map((node) => outlookOf(cluster, node));
  assert.deepEqual([whole?.lacks_commits, whole?.needs_acceptance], [null, false]);
  assert.match(forked?.lacks_commits ?? '', lacks);
  assert.equal(forked?.needs_acceptance, true);
});

test('a restored node counts for nothing, and advice that names a doubtful node says so', () => {
  const n1 = { failure: gone };
  const restored = { observation: { diverged: true } };
  assert.equal(forecastOf(clusterOf({ n1, n3: restored })).would_promote, null);
  const { forkedAt: _, ...unknownFork } = promotedByHand;
  const alone = forecastOf(clusterOf({ n1, n2: n1, n3: { observation: unknownFork } }));
  assert.match(alone.way_out ?? '', /pgkeeper failover n3 .*n3 may lack acknowledged commits/);
  const n2 = { observation: { ...promotedByHand, priority: 0 } };
  assert.match(forecastOf(clusterOf({ n1, n2, n3: never })).way_out ?? '', /pgkeeper failover n3 /);
});

test('a standby whose replay is held up goes after the others, and that is the reason given', () => {
  const forecast = forecastOf(clusterOf({ n2: { observation: { replayHeldUp: true } } }));
  assert.equal(forecast.would_promote, 'n3');
  assert.match(forecast.why, /replay is held up on n2/);
});
