/**
 * Sync is switched off, and the second candidate wrongly assumes that the first one holds its commits (I8,
 * I19, I21).
 */
import { parseBallotEpoch } from '../../../../src/core/history/ballot.js';
import { pointsBeforeReplay } from '../6-no-lost-commit/slow-replay.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  acceptsNoSessions,
  alterStandbyNames,
  resetVotes,
  seemsDead,
  standsAlone,
  workerStartsServer,
  writesOn,
} from '../steps/cluster.js';
import { noProof, rivalsByOwnTtl } from '../steps/removed-lease-waits.js';
import { pausesReplay, stallDisk } from '../steps/streams.js';

const lagging = ['n4', 'n5'];

/** Only n3 receives the cluster state that ends sync, and n1 is lost. */
function switchesOffWithOne(stage: Stage): void {
  stage.isolate('n2');
  stage.cut('n1', lagging);
  stage.configureStandbyNames('');
  stage.run(5000);
  stage.powerOff('n1');
}

/** n3 is promoted, and at that moment its voters go over to n2. */
function votersChangeSides(
  stage: Stage,
  stalls = lagging.map((name) => stallDisk(stage.server(name))),
): void {
  stage.at('n3', 'promoting', () => {
    seemsDead(stage, 'n3', lagging);
    for (const end of stalls) end();
    stage.heal('n2', lagging);
  });
  stage.untilDecision('n3', 'promoted');
  stage.untilDecided('n2', 'promoted');
  writesOn(stage, ['n2', 'n3'], 15_000);
}

export const syncSwitchedOff: readonly Scenario[] = [
  {
    name: 'I8 one node is elected by the cluster state that switches sync off, and the next by the previous one',
    why: 'the second candidate assumes that every rival holds its commits',
    setting: { nodes: 5, names: 'n2', onlyOnMaster: true, neverMaster: lagging },
    script(stage) {
      switchesOffWithOne(stage);
      // An operator may do this once sync is off.
      alterStandbyNames(stage, null, 'n3');
      votersChangeSides(stage);
    },
    without: {
      rule: 'a promotion holds commits while one of its voters has sync configured',
      replacements: one('core/election/new-epoch.js', '|| lagsWithSync(k, e)', ''),
      shows: /S1|S4/,
    },
  },
  {
    name: 'I8 sync is switched on and off again while two voters replay nothing',
    why: 'they show sync off to the first candidate, and on to the second',
    setting: { nodes: 5, names: '', neverMaster: lagging },
    script(stage) {
      const stalls = lagging.map((name) => pausesReplay(stage.server(name)));
      // n3 never gets the commit hold: the master cannot connect, and its own worker never sees the cluster
      // state in between.
      acceptsNoSessions(stage, 'n3');
      const replays = pausesReplay(stage.server('n3'));
      stage.configureStandbyNames('ANY 2 (n2, n4, n5)');
      stage.untilDecision('n1', 'sync-changed');
      stage.run(5000);
      switchesOffWithOne(stage);
      replays();
      votersChangeSides(stage, stalls);
      Reflect.deleteProperty(stage.server('n3'), 'accept');
    },
    without: {
      rule: 'a promotion holds commits while one of its voters shows an older cluster state',
      replacements: one('core/election/new-epoch.js', 'compareRegistry(row, ours) < 0', 'false'),
      shows: /S1|S4/,
    },
  },
  {
    name: 'I19 the checkpointer is busy on the only standby that has the cluster state which ends sync',
    why: 'a hold that is set again for the promotion does not come into force',
    setting: { nodes: 5, names: 'n2', onlyOnMaster: true, neverMaster: lagging },
    script(stage) {
      switchesOffWithOne(stage);
      stage.at('n3', 'nodes-frozen', () => {
        stage.server('n3').checkpointerBusyUntil = stage.now + 15_000;
      });
      votersChangeSides(stage);
    },
    without: {
      rule: 'standbys keep the hold until the cluster state that ends sync is established',
      replacements: one('core/roles/reconcile-standbys.js', 'isClusterStateEstablished(k)', 'true'),
      shows: /S1|S4/,
    },
  },
  {
    name: "I21 a candidate overwrites a rival's ballots, learns that sync is off, and starts over",
    why: 'in its next round all ballots are its own',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: lagging },
    script(stage) {
      const late = ['n3', ...lagging];
      const ballotOn = (name: string) => parseBallotEpoch(stage.server(name).configuration.primaryConninfo);
      acceptsNoSessions(stage, 'n1');
      acceptsNoSessions(stage, 'n2', ['n1']);
      stage.run(16_000);
      const stalls = late.map((name) => pausesReplay(stage.server(name)));
      stage.configureStandbyNames('');
      stage.untilDecision('n1', 'sync-changed');
      stage.run(6000);
      stage.powerOff('n1');
      standsAlone(stage, 'n2', 'n3');
      stage.at('n2', 'nodes-frozen', () => {
        stage.server('n2').checkpointerBusyUntil = stage.now + 15_000;
      });
      stage.at('n2', 'promoting', () => {
        stage.isolate('n2');
        resetVotes(stage, 'n2', late);
      });
      stage.at('n2', 'election-first', () => stage.cut('n2', 'n3'));
      stage.untilDecision('n2', 'promoted');
      const first = ballotOn('n4');
      // Only a core that does not wait for their replay writes its ballots there (P45).
      stage.untilDecided('n3', 'votes-held');
      writesOn(stage, [], 2000, () => lagging.every((name) => ballotOn(name) > first), 1);
      stage.run(150);
      stage.endSessionOn('n4', 'n3');
      for (const end of stalls) end();
      writesOn(stage, ['n2', 'n3'], 15_000);
    },
    without: {
      rule: "a ballot that replaced one whose lease may still run does not count as the candidate's own",
      replacements: [
        ...one('core/election/rivals.js', 'if (k.now < e.rivalsUntil)', 'if (false)'),
        ...noProof,
        ...pointsBeforeReplay,
      ],
      shows: /S1/,
    },
  },
  {
    name: 'I21 a ballot is cleared and then written again by a rival while its first writer is cut off',
    why: 'the first writer takes it for its own ballot',
    setting: {
      nodes: 5,
      names: 'ANY 1 (n3, n4, n5)',
      neverMaster: ['n4', 'n5'],
    },
    script(stage) {
      const three = ['n3', 'n4', 'n5'];
      // Only n4 gets the ballot of n3.
      const n5 = stage.server('n5');
      stage.cluster.network.setSlow(n5.machine, stage.server('n3').machine, 30);
      stage.cut('n2', three);
      seemsDead(stage, 'n1', three);
      stage.until(
        'n4 has a ballot',
        () => parseBallotEpoch(stage.server('n4').configuration.primaryConninfo) > 1,
      );
      stage.endSessionOn('n5', 'n3');
      stage.cut('n3', 'n5');
      stage.run(100);
      stage.isolate('n3');
      stage.endSessionOn('n4', 'n3');
      stage.heal(['n1', 'n2'], ['n4', 'n5']);
      stage.run(30_000);
      stage.configureStandbyNames('');
      stage.run(10_000);
      stage.isolate('n1');
      stage.powerOff('n1');
      workerStartsServer(stage, 'n1');
      stage.at('n2', 'promoting', () => {
        stage.host('n1').killWorker();
        seemsDead(stage, 'n2', ['n4']);
        stage.heal('n3', ['n1', 'n4']);
      });
      stage.untilDecision('n2', 'promoted');
      writesOn(stage, ['n2', 'n3'], 15_000);
    },
    without: {
      rule: "after a gap in the polls, no ballot is known to be the candidate's own",
      replacements: one('core/links/links.js', '|| isAfterGap', ''),
      shows: /S1/,
    },
  },
  {
    name: "I8 a master that alone has the cluster state which ends sync claims after another node's election",
    why: 'its earlier standby names would release commits, in an epoch below that of the election',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      const server = stage.server('n1');
      stage.at('n1', 'sync-change', () => stage.isolate('n1'));
      server.alterSystem({ userNames: '' });
      server.reload();
      stage.until('n1 has the cluster state', () => stage.row('n1').syncWished === 0);
      stage.powerOff('n1');
      stage.at('n2', 'promoting', () => stage.isolate('n2'));
      stage.untilDecision('n2', 'promoted');
      stage.run(20_000);
      stage.heal('n1', 'n3');
      stage.host('n1').powerOn();
      server.start();
      stage.run(11_000);
      const commit = stage.write('n1');
      stage.at('n1', 'nodes-frozen', () => stage.stallStream('n3'));
      stage.host('n1').startWorker();
      stage.untilDecision('n1', 'nodes-frozen');
      stage.run(5);
      stage.powerOff('n1');
      stage.resetStream('n3');
      stage.heal('n2', 'n3');
      stage.until(
        'n3 is given up for a rejoin',
        () => !stage.has('n3', commit) || stage.decisions('rejoin-started', 'n3').length > 0,
        200_000,
      );
      stage.expect('n2 has what was acknowledged', !commit.acknowledged || stage.has('n2', commit));
      stage.untilMaster('n2');
    },
    without: {
      rule: 'a claim holds commits if one of its voters has sync configured',
      replacements: [
        ...one('core/lease/lease.js', '[k.registry, ...rows]', '[k.registry]'),
        ...rivalsByOwnTtl,
      ],
      shows: /what was acknowledged|S3/,
    },
  },
];
