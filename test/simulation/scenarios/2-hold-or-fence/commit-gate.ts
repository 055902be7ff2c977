/** The commit gate stops an old master that neither its worker nor its guard can stop in time. */
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe, promotedAndCutOff, restartWorker, seemsDead, writesOn } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';
import { pausedAndAlone } from '../steps/pauses.js';

const others = ['n2', 'n3'];
const syncOff = { nodes: 3, names: '', gate: true } as const;
const syncOn = { nodes: 3, names: 'ANY 1 (n1, n2, n3)', gate: 'local' } as const;

/** The checkers excuse a server without the module, so the scenario's own expectation must fail. */
const withoutModule: Without = {
  rule: 'the server has the commit gate',
  replacements: [],
  inModel(cluster) {
    for (const { server } of cluster.hosts) server.gate = null;
  },
  shows: /n1 acknowledges a commit/,
};

const inGateTime = (find: string, replace: string) => one('core/gate-time.js', find, replace);

const endlessLease: Without = {
  rule: "a master's gate closes with its lease",
  replacements: inGateTime(
    'if (!mayCommitWithoutLease(k))',
    'if (!mayCommitWithoutLease(k)) return Infinity; if (false)',
  ),
  shows: /^S[13]: /,
};

function isReplaced(stage: Stage): void {
  stage.writeThrough(stage.untilAnyMaster(others));
}

function expectNoAnswer(stage: Stage): void {
  stage.expect('n1 accepts writes', stage.server('n1').writable);
  const commit = stage.write('n1');
  stage.never('n1 acknowledges a commit', 20_000, () => commit.acknowledged);
}

/** An operator ends the pause on the other side while n1 is down. */
function isReplacedInPause(stage: Stage): void {
  stage.server('n1').stop(() => undefined);
  stage.run(2000);
  for (const name of others) stage.server(name).overruled = stage.row(name).version;
  isReplaced(stage);
  for (const name of others) stage.server(name).overruled = null;
}

function startsAlone(stage: Stage): void {
  stage.server('n1').start();
  stage.until('n1 is up', () => stage.server('n1').writable);
}

function failedCommits(stage: Stage): number {
  return stage.server('n1').gate?.failedCommits ?? 0;
}

export const commitGate: readonly Scenario[] = [
  {
    name: "gate, sync off: the master's host is suspended past T, and resumes",
    why: 'its monotonic clock stood still, and a commit runs before the worker or the guard can act',
    setting: syncOff,
    script(stage) {
      const since = stage.now;
      stage.host('n1').pause();
      isReplaced(stage);
      stage.host('n1').unpause(stage.now - since);
      expectNoAnswer(stage);
    },
    without: withoutModule,
  },
  {
    name: 'gate, sync off: an old master boots cut off and without its worker',
    why: 'only the mark in its data directory says that another node may be master',
    setting: syncOff,
    script(stage) {
      stage.powerOff('n1');
      stage.isolate('n1');
      isReplaced(stage);
      stage.host('n1').powerOn();
      startsAlone(stage);
      expectNoAnswer(stage);
      stage.expect('the commit has failed', failedCommits(stage) === 1);
      stage.host('n1').startWorker();
    },
    without: withoutModule,
  },
  {
    name: 'gate, sync off: worker and guard of a cut-off master are killed',
    why: 'no process is left to stop the server',
    setting: syncOff,
    script(stage) {
      stage.writeAll();
      killWorkerAndGuard(stage.host('n1'));
      stage.isolate('n1');
      isReplaced(stage);
      expectNoAnswer(stage);
      stage.host('n1').startWorker();
    },
    without: endlessLease,
  },
  {
    name: 'gate, sync off: a commit passes the gate, and its flush outlasts the lease',
    why: 'the check before the commit record comes too early for it',
    setting: syncOff,
    script(stage) {
      stage.server('n1').diskMs = 40_000;
      stage.writeAll();
      stage.run(1000);
      const { end } = stage.server('n1');
      killWorkerAndGuard(stage.host('n1'));
      stage.isolate('n1');
      isReplaced(stage);
      stage.until('the session ends without an answer', () => failedCommits(stage) > 0);
      stage.expect('the commit record is written', stage.server('n1').end > end);
      stage.server('n1').diskMs = 0;
      stage.host('n1').startWorker();
    },
    without: endlessLease,
  },
  {
    name: 'gate, sync on: a cut-off master without worker and guard has clients with synchronous_commit = local',
    why: 'those commits wait for no standby',
    setting: syncOn,
    script(stage) {
      stage.writeAll();
      killWorkerAndGuard(stage.host('n1'));
      stage.isolate('n1');
      isReplaced(stage);
      stage.run(30_000);
      stage.host('n1').startWorker();
    },
    without: endlessLease,
  },
  {
    name: 'gate, sync on: a fast failover replaces a master that still counts its votes',
    why: 'the successor does not wait for that lease, so the old gate stays open until the lease ends',
    setting: syncOn,
    script(stage) {
      stage.writeAll();
      const leaseEndsBy = stage.now + stage.cluster.topology.settings.leaseTtlMs;
      seemsDead(stage, 'n1', others);
      stage.untilAnyMaster(others, 5000);
      stage.expect('the gate of n1 is still open', stage.server('n1').gate?.state === 'open');
      stage.run(leaseEndsBy - stage.now);
      stage.expect('the gate of n1 is closed', stage.server('n1').gate?.state === 'closed');
    },
  },
  {
    name: 'gate: a paused master is cut off, and its worker is killed',
    why: 'the pause lets it go on without a lease',
    setting: syncOff,
    script(stage) {
      pausedAndAlone(stage);
      stage.host('n1').killWorker();
      stage.run(30_000);
      stage.writeThrough('n1');
      stage.heal('n1');
      stage.host('n1').startWorker();
    },
    without: {
      rule: 'a pause opens the gate without an end',
      replacements: inGateTime('if (!mayCommitWithoutLease(k))', 'if (true)'),
      shows: /^L3: |n1 acknowledges a write/,
    },
  },
  {
    name: 'gate, sync off: a pause does not outlast a restart of a server without a worker',
    why: 'the pause was ended elsewhere while the server was down',
    setting: syncOff,
    script(stage) {
      pausedAndAlone(stage);
      killWorkerAndGuard(stage.host('n1'));
      isReplacedInPause(stage);
      startsAlone(stage);
      expectNoAnswer(stage);
      stage.heal('n1');
      stage.host('n1').startWorker();
    },
    without: withoutModule,
  },
  {
    name: 'gate, sync on: a pause does not outlast a restart that the worker has missed',
    why: 'the worker goes on as master, because it relies on commits waiting for standbys',
    setting: syncOn,
    script(stage) {
      pausedAndAlone(stage);
      stage.host('n1').stallWorker();
      isReplacedInPause(stage);
      startsAlone(stage);
      stage.host('n1').resumeWorker();
      stage.writeAll();
      stage.run(40_000);
    },
    without: {
      rule: 'a pause opens the gate only in a session that has lasted since this node led',
      replacements: inGateTime('hasLastedInPause(k) ?', 'true ?'),
      shows: /^S[13]: /,
    },
  },
  {
    name: "gate: the master's worker restarts, and no commit waits",
    why: 'the new worker has no lease until its claim is decided',
    setting: syncOff,
    script(stage) {
      restartWorker(stage);
      stage.never('the gate closes', 20_000, () => stage.server('n1').gate?.state !== 'open');
    },
    without: {
      rule: "a claim leaves the gate to its predecessor's lease",
      replacements: inGateTime('? null : closed', '? closed : closed'),
      shows: /the gate closes/,
    },
  },
  {
    name: 'gate: orders are lost for longer than the lease',
    why: 'commits must wait and then succeed, without an error and without a failover',
    setting: syncOff,
    script(stage) {
      const { gate } = stage.server('n1');
      if (gate === null) throw new Error('n1 has no gate');
      gate.losesOrders = true;
      stage.until('the gate closes', () => gate.state === 'closed');
      const commit = stage.write('n1');
      writesOn(stage, ['n1'], 5000, undefined, 500);
      stage.expect('the commit waits', !commit.acknowledged);
      gate.losesOrders = false;
      stage.until('the commit succeeds', () => commit.acknowledged, 2000);
      mustServe(stage, 1000);
      stage.expect(
        'n1 is master, and no commit has failed',
        stage.isMaster('n1') && gate.failedCommits === 0,
      );
    },
  },
  {
    name: 'gate: sync is switched on while the checkpointers of the standbys are stalled, and one is promoted',
    why: 'PostgreSQL does not enforce the commit hold until the checkpointer has read it',
    setting: { ...syncOff, neverMaster: ['n3'] },
    script(stage) {
      for (const name of others) stage.server(name).checkpointerBusyUntil = stage.now + 60_000;
      stage.configureStandbyNames(syncOn.names);
      stage.run(10_000);
      stage.powerOff('n1');
      stage.untilMaster('n2');
      stage.stallStream('n3');
      const commit = stage.write('n2');
      stage.never('n2 acknowledges a commit', 2000, () => commit.acknowledged);
      stage.letStreamGo('n3');
      stage.until('the commit succeeds', () => commit.acknowledged, 2000);
    },
    without: { ...withoutModule, shows: /^S4: / },
  },
  {
    name: 'gate, sync off: a candidate is cut off as it is promoted',
    why: 'sync may have been switched on meanwhile, and the next candidate would then not wait for its lease',
    setting: { ...syncOff, neverMaster: ['n3'] },
    script(stage) {
      promotedAndCutOff(stage);
      const commit = stage.write('n2');
      stage.never('n2 acknowledges a commit', 5000, () => commit.acknowledged);
    },
    without: {
      rule: 'without the commit hold, the gate opens only when the epoch is established',
      replacements: inGateTime('awaitsEpoch(k, role) ?', 'false ?'),
      shows: /n2 acknowledges a commit/,
    },
  },
];
