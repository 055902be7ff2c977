/** A standby was asked to promote and leaves recovery late, whatever became of the worker that asked (I21, I17). */

import { trustsAtOnce } from '../2-hold-or-fence/slow-promotion-requests.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { crashesForGood, removeNode, waitsToPromote, writesOn } from '../steps/cluster.js';

interface Late {
  /** Leaves recovery so long after it was asked to. */
  readonly lateMs: number;
  /** Its next worker is started so long after the end of the one that asked. */
  readonly againMs?: number;
  /** What happens when that one ends. */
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

/** The first file of its timeline is there, with a number so much higher. */
function hasNextFile(stage: Stage, higher: number): void {
  const meanwhile = () => {
    stage.isolate('n2');
    stage.server('n2').recovery.nextFile = higher;
  };
  promotedLate(stage, 'n2', { lateMs: 40_000, againMs: 200, meanwhile });
}

/** Its worker asks for a promotion, is killed, and stays away. */
function asksAndDies(stage: Stage, name: string): void {
  stage.at(name, 'promoting', () => stage.cluster.world.after(30, () => stage.host(name).killWorker()));
}

/** Its promotion comes after that, and clients write there and on the master. */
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

/** Its postmaster hangs from the request for a promotion on, and the worker that asked dies: no reload, no promotion, no new session. */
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
  rule: 'no vote before what the files of its server say is in force',
  replacements: [],
  inModel(cluster) {
    for (const { server } of cluster.hosts) server.votesEarly = true;
  },
};

/** Promotions that were asked for, by the number of the timeline that was told. */
const promisesOf = (isAhead: string) => [
  ...one(
    'core/history/ranking.js',
    'promised(obs).length > 0',
    `promised(obs).some(({ timeline }) => ${isAhead})`,
  ),
  ...trustsAtOnce,
];

/** Its next worker leaves the commits of such a server alone: then the guard is what is left. */
const withoutHold = one('core/roles/standby.js', ' && !isAskedToPromote(obs)', '');

export const latePromotions: readonly Scenario[] = [
  {
    name: 'I21 a promotion takes seconds, and the worker that asked for it is killed',
    why: 'the server is in recovery when the next one is elected, and leaves it all the same',
    setting: { nodes: 3, names: '' },
    play(stage) {
      stage.server('n1').startFails = true;
      promotedLate(stage, 'n2', { lateMs: 5000 });
    },
    without: {
      rule: 'a standby that was asked to promote is a rival',
      replacements: one('core/election/rivals.js', ' || isAskedToPromote(link.obs)', ''),
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 the same, and the next worker finds a standby',
    why: 'it would stand the guard down, which alone ends that server in time',
    setting: { nodes: 3, names: '' },
    play(stage) {
      promotedLate(stage, 'n2', { lateMs: 20_000, againMs: 200, meanwhile: () => stage.isolate('n2') });
    },
    without: {
      rule: 'the guard of a standby that was asked to promote stays armed',
      replacements: [
        ...one('core/guard-deadline.js', 'obs !== null && isAskedToPromote(obs)', 'false'),
        ...trustsAtOnce,
        ...withoutHold,
      ],
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I21 the same, when the first file of the new timeline is there',
    why: 'the number that shows is the next one already, and nothing seemed to be asked for beyond that',
    setting: { nodes: 3, names: '' },
    play(stage) {
      hasNextFile(stage, 1);
    },
    without: {
      rule: 'what shows while a server leaves recovery may be the next timeline',
      replacements: promisesOf('timeline > obs.timeline'),
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I21 the same, when a number is passed over',
    why: 'a promotion takes the first number without a history file (P32), and another one was promised',
    setting: { nodes: 3, names: '' },
    play(stage) {
      hasNextFile(stage, 2);
    },
    without: {
      rule: 'a promotion that was asked for may make a later timeline than was told',
      replacements: promisesOf('timeline >= obs.timeline'),
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I21 the former master is promoted again and leaves recovery late, and its next worker stands for election at once',
    why: 'that worker has asked for nothing, and the guard was stood down',
    setting: { nodes: 3, names: '', settings: { fastFailover: false } },
    play(stage) {
      promotedLate(stage, 'n1', { lateMs: 25_000, againMs: 200, meanwhile: () => stage.isolate('n1') });
    },
    without: {
      rule: 'the guard stays armed in an election, too, where another one was to end with a promotion',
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
    why: 'who is removed gets back its own names, and its guard stands down: then it would acknowledge beside the master',
    setting: { nodes: 5, names: 'ANY 1 (n3, n4)', onlyOnMaster: true, neverMaster: ['n3', 'n4'] },
    play(stage) {
      const goOn = waitsToPromote(stage.server('n2').recovery);
      asksAndDies(stage, 'n2');
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoting');
      const master = stage.untilAnyMaster(['n3', 'n4', 'n5']);
      stage.run(3000);
      removedAsAsked(stage, 'n2', master, goOn);
    },
    without: {
      rule: 'who was asked to promote keeps the hold when it is removed',
      replacements: one('core/replication/membership.js', '!isAskedToPromote(link.obs)', 'true'),
      shows: /^S[123]: /,
    },
  },
  {
    name: 'I21 a standby is asked to promote while its postmaster hangs',
    why: 'its vote is free, and nothing tells yet that it was asked: the next candidate would not wait for its lease',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
    name: 'I17 the same with synchronous replication',
    why: 'the next candidate would write over what tells whose timeline that one makes',
    setting: { nodes: 5, names: 'ANY 3 (n1, n2, n3, n4, n5)', neverMaster: ['n4', 'n5'] },
    play(stage) {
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
