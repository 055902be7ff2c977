/**
 * A standby was asked to promote and leaves recovery late, after the worker that asked has died (I21, I17).
 */

import { trustsAtOnce } from '../2-hold-or-fence/slow-promotion-requests.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { crashesForGood, removeNode, waitsToPromote, writesOn } from '../steps/cluster.js';

interface Late {
  /** The server leaves recovery this long after the request. */
  readonly lateMs: number;
  /** The next worker starts this long after the first one died. */
  readonly againMs?: number;
  /** Runs when the first worker dies. */
  readonly meanwhile?: () => void;
}

/** n1 crashes, `name` is asked to promote, and its worker dies at once. */
function promotedLate(stage: Stage, name: string, { lateMs, againMs, meanwhile }: Late): void {
  const host = stage.host(name);
  const { world } = stage.cluster;
  stage.writeAll();
  stage.run(40_000);
  const goOn = waitsToPromote(host.server.recovery);
  stage.at(name, 'promoting', () => {
    world.after(20, () => {
      host.killWorker();
      meanwhile?.();
    });
    world.after(lateMs, goOn);
    if (againMs !== undefined) world.after(20 + againMs, () => host.startWorker());
  });
  stage.server('n1').crash('kill -9');
  stage.untilDecision(name, 'promoting');
  stage.cluster.watchClosely(60_000);
  stage.run(lateMs);
  writesOn(stage, [name], 500, undefined, 2);
  stage.run(60_000 - lateMs);
  if (againMs === undefined) host.startWorker();
  stage.heal(name);
  stage.run(30_000);
}

/**
 * The first WAL file of n2's new timeline already exists. Its timeline number is `higher` above the old one.
 */
function hasNextFile(stage: Stage, higher: number): void {
  const meanwhile = () => {
    stage.isolate('n2');
    stage.server('n2').recovery.nextFile = higher;
  };
  promotedLate(stage, 'n2', { lateMs: 40_000, againMs: 200, meanwhile });
}

/** The worker of `name` requests a promotion, is killed, and stays away. */
function asksAndDies(stage: Stage, name: string): void {
  stage.at(name, 'promoting', () => stage.cluster.world.after(30, () => stage.host(name).killWorker()));
}

/** Removes `name` before its promotion completes. Clients then write there and on the master. */
function removedAsAsked(stage: Stage, name: string, master: string, goOn: () => void): void {
  removeNode(stage, name, master);
  stage.until('it is no voter', () => !stage.row(master).voters.some((voter) => voter.name === name));
  stage.run(500);
  goOn();
  for (let i = 0; i < 100; i++) {
    for (const each of [master, name]) stage.write(each);
    stage.run(20);
  }
}

/**
 * The postmaster hangs from the promotion request on, so it handles no reload, promotion or new session. The
 * worker that asked dies.
 */
function hangsAsAsked(stage: Stage, name: string, forMs: number): void {
  const { server } = stage.host(name);
  const requestPromotion = server.recovery.requestPromotion.bind(server.recovery);
  server.recovery.requestPromotion = () => {
    const reload = server.reload.bind(server);
    const accept = server.accept.bind(server);
    const later: (() => void)[] = [];
    server.reload = () => {
      later.push(reload);
    };
    server.accept = (...call) => {
      later.push(() => accept(...call));
    };
    server.after(forMs, () => {
      Object.assign(server, { reload, accept });
      requestPromotion();
      for (const each of later) each();
    });
    stage.cluster.world.after(8, () => stage.host(name).killWorker());
  };
}

const mustShow: Omit<Without, 'shows'> = {
  rule: 'a server gives no vote until the settings in its files are in force',
  replacements: [],
  inModel(cluster) {
    for (const { server } of cluster.hosts) server.votesEarly = true;
  },
};

/** Makes the core count a requested promotion only if its announced timeline satisfies `isAhead`. */
const promisesOf = (isAhead: string) => [
  ...one(
    'core/history/ranking.js',
    'promised(observation).length > 0',
    `promised(observation).some(({ timeline }) => ${isAhead})`,
  ),
  ...trustsAtOnce,
];

/** Keeps the next worker from holding the commits of such a server, so that only the guard protects it. */
const withoutHold = one('core/roles/standby.js', ' && !isAskedToPromote(observation)', '');

export const latePromotions: readonly Scenario[] = [
  {
    name: 'I21 a promotion takes seconds, and the worker that requested it is killed',
    why: 'the server is still in recovery when the next master is elected, and leaves recovery anyway',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.server('n1').startFails = true;
      promotedLate(stage, 'n2', { lateMs: 5000 });
    },
    without: {
      rule: 'a standby that was asked to promote is a rival',
      replacements: one('core/election/rivals.js', ' || isAskedToPromote(link.observation)', ''),
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 a stalled process keeps the candidate in recovery',
    why: 'the candidate holds the votes, so nobody is elected until it gives up (P48)',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.server('n1').startFails = true;
      const goOn = waitsToPromote(stage.server('n2').recovery);
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n2', 'promoting');
      stage.run(295_000);
      stage.untilDecision('n2', 'promotion-failed');
      stage.untilDecided('n2', 'server-retired');
      goOn();
      stage.until('a standby has taken over', () => stage.isMaster('n2') || stage.isMaster('n3'));
    },
  },
  {
    name: 'I21 a promotion is slow, and the restarted worker finds its server still in recovery',
    why: 'the new worker would stand down the guard, and only the guard stops that server in time',
    setting: { nodes: 3, names: '' },
    script(stage) {
      promotedLate(stage, 'n2', { lateMs: 20_000, againMs: 200, meanwhile: () => stage.isolate('n2') });
    },
    without: {
      rule: 'the guard of a standby that was asked to promote stays armed',
      replacements: [
        ...one('core/guard-deadline.js', 'observation !== null && isAskedToPromote(observation)', 'false'),
        ...trustsAtOnce,
        ...withoutHold,
      ],
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I21 a worker restarts during a slow promotion, after the first WAL file of the new timeline was created',
    why: 'the server already shows the new timeline number, so no promotion seems to be pending',
    setting: { nodes: 3, names: '' },
    script(stage) {
      hasNextFile(stage, 1);
    },
    without: {
      rule: 'a server that is leaving recovery may already show its next timeline',
      replacements: promisesOf('timeline > observation.timeline'),
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I21 a worker restarts during a slow promotion that skips a timeline number',
    why: 'a promotion takes the first number without a history file (P32), which is not the announced one',
    setting: { nodes: 3, names: '' },
    script(stage) {
      hasNextFile(stage, 2);
    },
    without: {
      rule: 'a requested promotion may create a later timeline than was announced',
      replacements: promisesOf('timeline >= observation.timeline'),
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I21 the former master is slow to be promoted again, and its restarted worker stands for election at once',
    why: 'the new worker has requested no promotion, so it would stand down the guard',
    setting: { nodes: 3, names: '', settings: { fastFailover: false } },
    script(stage) {
      promotedLate(stage, 'n1', { lateMs: 25_000, againMs: 200, meanwhile: () => stage.isolate('n1') });
    },
    without: {
      rule: 'the guard stays armed during an election if an earlier election requested a promotion',
      replacements: [
        ...one(
          'core/guard-deadline.js',
          "isPromotedBefore(k) ? 'unchanged' : 'stand-down' }",
          "'stand-down' }",
        ),
        ...withoutHold,
      ],
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I21 a node that was asked to promote is removed before it has left recovery',
    why: 'a removed node gets its own standby names back and its guard stands down, so it would acknowledge beside the master',
    setting: { nodes: 5, names: 'ANY 1 (n3, n4)', onlyOnMaster: true, neverMaster: ['n3', 'n4'] },
    script(stage) {
      const goOn = waitsToPromote(stage.server('n2').recovery);
      asksAndDies(stage, 'n2');
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoting');
      const master = stage.untilAnyMaster(['n3', 'n4', 'n5']);
      stage.run(3000);
      removedAsAsked(stage, 'n2', master, goOn);
    },
    without: {
      rule: 'a node that was asked to promote keeps the commit hold when it is removed',
      replacements: one('core/replication/membership.js', '!isAskedToPromote(link.observation)', 'true'),
      shows: /^S[123]: /,
    },
  },
  {
    name: 'I21 a standby is asked to promote while its postmaster hangs',
    why: 'its vote is free and the request does not show yet, so the next candidate would not wait for its lease',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      stage.run(20_000);
      const goOn = waitsToPromote(stage.server('n2').recovery);
      hangsAsAsked(stage, 'n2', 2000);
      stage.at('n2', 'promoting', () => stage.cluster.world.after(5500, goOn));
      crashesForGood(stage, 'n1');
      stage.untilDecision('n2', 'promoting');
      stage.cluster.watchClosely(60_000);
      stage.run(30_000);
      stage.host('n2').startWorker();
      stage.run(10_000);
    },
    without: { ...mustShow, shows: /^S[13]: / },
  },
  {
    name: 'I17 with sync on, a standby is asked to promote while its postmaster hangs',
    why: 'the next candidate would overwrite the record of which election that timeline belongs to',
    setting: { nodes: 5, names: 'ANY 3 (n1, n2, n3, n4, n5)', neverMaster: ['n4', 'n5'] },
    script(stage) {
      const { server } = stage.host('n2');
      const goOn = waitsToPromote(server.recovery);
      hangsAsAsked(stage, 'n2', 2000);
      stage.at('n2', 'promoting', () => stage.cluster.world.after(3500, goOn));
      stage.powerOff('n5', 'n1');
      stage.untilDecided('n2', 'promoting');
      stage.until('n2 has left recovery', () => server.writable, 8000);
      for (let i = 0; i < 5; i++) stage.write('n2');
      for (let i = 0; i < 20; i++) stage.write('n3');
      stage.run(1000);
      stage.host('n2').startWorker();
      stage.run(30_000);
    },
    without: { ...mustShow, shows: /S5/ },
  },
];
