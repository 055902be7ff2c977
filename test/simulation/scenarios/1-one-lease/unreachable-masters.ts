/**
 * Sync off: the evidence of a lease, a commit hold or a promotion does not show where a worker polls for it
 * (I4, I21, I22).
 */
import { cutMark } from '../../../../src/core/formats/worker-names.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  acceptsNoSessions,
  leaveSession,
  restartWorker,
  waitsToPromote,
  writesOn,
} from '../steps/cluster.js';
import { takesNoStandby } from '../steps/streams.js';
import { keepsLeftSessions } from './abandoned-sessions.js';

const standbys = ['n2', 'n3'];
const all = ['n1', ...standbys];

/**
 * A firewall blocks connections to n1. Its local clients write, and its worker connects out. The returned
 * function ends that.
 */
function closesItsPort(stage: Stage): () => void {
  acceptsNoSessions(stage, 'n1');
  const takesStandbys = takesNoStandby(stage.server('n1'));
  for (const name of standbys) stage.resetStream(name);
  return () => {
    Reflect.deleteProperty(stage.server('n1'), 'accept');
    takesStandbys();
  };
}

/**
 * The others keep asking for the votes, and get them when the worker of n1 dies. Its guard waits for the end
 * of the lease.
 */
function diesBehindClosedPort(stage: Stage): void {
  const opens = closesItsPort(stage);
  stage.run(25_000);
  stage.host('n1').killWorker();
  writesOn(stage, all, 20_000);
  opens();
}

/** Expects that the others see the worker of n1 at work, and give no notice. */
function getsNoNotice(stage: Stage): void {
  stage.forgetDecisions();
  stage.run(20_000);
  stage.expectNotDecided('under-notice');
}

/** Shows the worker in application_name as if its node had a long name (observation.ts). */
function hasLongName(stage: Stage, name: string): void {
  for (const voter of standbys)
    for (const session of stage.server(voter).sessions)
      if (session.owner === name) session.shownAs = `${name}${cutMark}`;
}

/**
 * The worker's backends on `voter` get no CPU time between releasing their locks and leaving
 * pg_stat_activity.
 */
function endsSlowly(stage: Stage, voter: string, worker: string): void {
  const server = stage.server(voter);
  const forgetSession = server.forgetSession.bind(server);
  server.forgetSession = (session) => {
    if (session.owner !== worker) return forgetSession(session);
    server.unlock(session);
    server.after(30, () => forgetSession(session));
  };
}

export const unreachableMasters: readonly Scenario[] = [
  {
    name: 'I21 the master is unreachable for other nodes, and its worker dies',
    why: 'only its sessions on the voters show that it had the lease until now',
    setting: { nodes: 3, names: '' },
    script: diesBehindClosedPort,
  },
  {
    name: 'I21 the worker of an unreachable master dies, and the voters have track_activities = off',
    why: 'no session shows when it was last used',
    setting: { nodes: 3, names: '' },
    script(stage) {
      for (const name of all) stage.server(name).tracksActivity = false;
      diesBehindClosedPort(stage);
    },
  },
  {
    name: 'I21 the worker of an unreachable master dies, and its node name does not fit into application_name',
    why: 'its sessions show under a truncated name',
    setting: { nodes: 3, names: '' },
    script(stage) {
      hasLongName(stage, 'n1');
      getsNoNotice(stage);
      diesBehindClosedPort(stage);
    },
    without: {
      rule: 'a truncated name may belong to any node whose name begins that way',
      replacements: one('core/links/signs-of-life.js', 'matchesNodeName(name, worker)', 'name === worker'),
      shows: /under-notice/,
    },
  },
  {
    name: 'I21 the worker of an unreachable master dies, and the voters list one of its abandoned sessions first',
    why: 'the abandoned session is silent',
    setting: { nodes: 3, names: '' },
    script(stage) {
      for (const voter of standbys) leaveSession(stage, voter, 'n1');
      restartWorker(stage);
      stage.run(3000);
      getsNoNotice(stage);
      diesBehindClosedPort(stage);
    },
    without: {
      rule: 'of several sessions the one that was used last counts',
      replacements: one(
        'core/links/signs-of-life.js',
        'Math.min(minMs, silentMs)',
        'Number.isFinite(minMs) ? minMs : silentMs',
      ),
      // The worker ends such a session when it takes the vote, but it need not get the vote of every voter.
      inModel: keepsLeftSessions,
      shows: /under-notice/,
    },
  },
  {
    name: 'I21 the worker of an unreachable master dies while a candidate asks for votes, and its backends are slow to exit',
    why: 'for a moment they show as old sessions without the lock, which were used just now',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      const opens = closesItsPort(stage);
      stage.run(25_000);
      const isJustUsed = (voter: string) =>
        [...stage.server(voter).sessions].some(
          ({ owner, locked, idleSince }) => owner === 'n1' && locked && idleSince > stage.now - 2000,
        );
      do stage.untilDecision('n2', 'election-first');
      while (!standbys.every(isJustUsed));
      for (const voter of standbys) endsSlowly(stage, voter, 'n1');
      stage.host('n1').killWorker();
      writesOn(stage, all, 20_000);
      opens();
    },
  },
  {
    name: 'I4 sync is switched on while the master is unreachable and its checkpointer is busy',
    why: 'the standby names show, but do not block commits yet',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const n1 = stage.server('n1');
      stage.run(20_000);
      const opens = closesItsPort(stage);
      stage.run(6000);
      n1.checkpointerBusyUntil = stage.now + 25_000;
      n1.alterSystem({ userNames: 'ANY 1 (n2, n3)' });
      n1.reload();
      stage.host('n1').hint();
      writesOn(stage, all, 40_000);
      opens();
    },
    without: {
      rule: 'a degraded master gives its votes up only under a hold that is proven',
      replacements: one('core/roles/master.js', 'if (m.holdProven ||', 'if (true ||'),
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I4 an unreachable master with a busy checkpointer switches sync on, and its restarted worker claims without one vote',
    why: 'the commit hold shows, but does not block commits yet',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const n1 = stage.server('n1');
      stage.run(20_000);
      const opens = closesItsPort(stage);
      stage.cut('n1', 'n3');
      stage.run(6000);
      n1.checkpointerBusyUntil = stage.now + 30_000;
      n1.alterSystem({ userNames: 'ANY 1 (n2, n3)' });
      n1.reload();
      stage.until('n1 has the cluster state', () => stage.row('n1').syncWished > 0);
      stage.at('n1', 'nodes-frozen', () => stage.cluster.world.after(100, () => stage.isolate('n1')));
      restartWorker(stage);
      writesOn(stage, all, 40_000);
      opens();
    },
    without: {
      rule: 'a degraded claim goes on without its votes only under a hold that is proven',
      replacements: one('core/election/new-epoch.js', "e.cause === 'failover' || e.holdProven", 'true'),
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I21 a standby whose files have an error is asked to promote, and its worker dies',
    why: 'nothing on that server shows the request',
    setting: { nodes: 5, names: '' },
    script(stage) {
      const n2 = stage.host('n2');
      const { world } = stage.cluster;
      stage.run(20_000);
      n2.server.filesAreBroken = true;
      const goesOn = waitsToPromote(n2.server.recovery);
      stage.at('n2', 'promoting', () => {
        world.after(20, () => n2.killWorker());
        world.after(5000, goesOn);
      });
      stage.server('n1').crash('kill -9');
      writesOn(stage, ['n2', 'n3', 'n4', 'n5'], 30_000);
      n2.server.filesAreBroken = false;
      if (n2.server.life === 'up') n2.server.reload();
    },
    without: {
      rule: 'no server is promoted whose files have an error',
      replacements: one('core/election/promotion.js', 'if (!answer.readable &&', 'if (false &&'),
      shows: /^S[13]: /,
    },
  },
];
