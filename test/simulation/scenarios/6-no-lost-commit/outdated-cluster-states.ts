/** With sync on, a decision rests on a cluster state or a poll that is not the latest (I8, I13, I16, I17). */

import { one, type Scenario } from '../scenario.js';
import {
  changeNodes,
  isFull,
  promotedAndCutOff,
  removeNode,
  restartWorker,
  seemsDead,
  workerStartsServer,
  writesOn,
} from '../steps/cluster.js';
import { pausesReplay, stallDisk } from '../steps/streams.js';

export const outdatedClusterStates: readonly Scenario[] = [
  {
    name: 'I17 a re-elected master crashes, and meets the promotion that it bypassed before it has replayed its own cluster state',
    why: 'a claim leaves no ballot on the local server, so the fenced server would rejoin without knowing its last cluster state',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      const server = stage.server('n1');
      promotedAndCutOff(stage);
      const before = server.end;
      stage.bootServerFirst('n1');
      stage.untilMaster('n1');
      stage.writeThrough('n1');
      stage.powerOff('n1', 'n3');
      // The server accepts connections long before it has replayed all its WAL.
      server.readsWalMs = 60_000;
      workerStartsServer(stage, 'n1');
      stage.until('n1 starts', () => server.life === 'starting');
      server.recovery.replayed = before;
      server.readsWalMs = null;
      stage.heal('n2');
      stage.untilAnyMaster(['n1', 'n2'], 200_000);
    },
    without: {
      rule: 'a node replays all its WAL before it rejoins from a source under the commit hold',
      replacements: one(
        'core/roles/coming-back.js',
        'theirs.names === holdNames && !(isSettled(ours) || ours.waitsForWal)',
        'false',
      ),
      shows: /S2|S3/,
    },
  },
  {
    name: 'I16 a vote comes late, from a voter that has just confirmed a cluster state which the candidate flushed after its last poll',
    why: 'a late vote would cause a new poll of that voter only',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      const replays = pausesReplay(stage.server('n5'));
      stage.writeThrough('n1');
      stage.run(100);
      stage.resetStream('n5');
      stage.cluster.world.after(10_000, replays);
      // Both reconnect quickly. With the default of 5 s the outcome would depend on luck.
      for (const name of ['n2', 'n4']) {
        const { recovery } = stage.server(name);
        recovery.configuration = { ...recovery.configuration, shortRetry: true };
      }
      stage.at('n2', 'election-first', () => stage.cut('n2', 'n5'));
      stage.at('n2', 'votes-held', () => {
        stage.cut('n2', 'n4');
        stage.endSessionOn('n4', 'n2');
        // The streams come back but new sessions do not, so no worker listens on n1.
        isFull(stage, 'n1', 2000);
        stage.host('n2').listensTo = null;
        stage.heal('n1', 'n4');
        stage.cluster.world.after(100, () => stage.heal('n1', 'n2'));
      });
      seemsDead(stage, 'n1', ['n2', 'n3', 'n4']);
      stage.untilDecided('n2', 'votes-held', 3000);
      stage.run(400);
      // Triggers n2's regular poll of its local server.
      stage.host('n2').hint();
      stage.run(20);
      stage.server('n1').alterSystem({ userNames: 'ANY 1 (n2, n4)' });
      stage.server('n1').reload();
      stage.host('n1').hint();
      stage.run(50);
      stage.host('n1').hint();
      stage.until(
        'commits go by n4',
        () => stage.server('n1').senders.some(({ name, priority }) => name === 'n4' && priority > 0),
        400,
      );
      stage.cut('n1', ['n2', 'n5']);
      stage.endSessionOn('n5', 'n1');
      stage.heal('n2', 'n5');
      stage.at('n2', 'nodes-frozen', replays);
      writesOn(stage, ['n1', 'n2'], 6000);
    },
    without: {
      rule: 'every held voter is polled after the last vote was granted',
      replacements: [
        ...one('core/election/election-round.js', '...grants', 'link.vote.grantedAt'),
        ...one('core/election/voting.js', 'awaitsMore ? [] : held', 'held'),
      ],
      shows: /S1|S2/,
    },
  },
  {
    name: 'I8 a claim whose commit hold has no effect establishes its cluster state through the witnesses, and claims again',
    why: 'its own newer cluster state would explain away the ballot of the promotion',
    setting: { nodes: 3, witnesses: 2, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      promotedAndCutOff(stage);
      stage.bootServerFirst('n1');
      stage.server('n1').filesAreBroken = true;
      const commit = stage.write('n1');
      const hasRow = () => stage.row('n1').epoch > 1;
      stage.until('n1 has a cluster state, or is fenced', () => hasRow() || !stage.server('n1').writable);
      if (hasRow()) {
        restartWorker(stage);
        stage.until('the commit is acknowledged', () => commit.acknowledged);
      }
      stage.powerOff('n1', 'n3');
      stage.server('n1').filesAreBroken = false;
      stage.heal('n2');
      stage.untilMaster('n2', 200_000);
    },
    without: {
      rule: 'a claim that may point nobody writes no cluster state either',
      replacements: one('core/election/repoint.js', 'wouldAcknowledge(k, e) ||', ''),
      shows: /S2/,
    },
  },
  {
    name: 'I15 a claim keeps an epoch whose R has not flushed the cluster state, and a witness replaces a node',
    why: 'the cluster had no witness to show that the promise was never verified',
    setting: { nodes: 3, witnesses: 1, names: 'ANY 1 (n2, n3)', neverMaster: ['n1'] },
    script(stage) {
      const [n1, n2] = [stage.server('n1'), stage.host('n2')];
      const witness = stage.row('n1').nodes.filter(({ kind }) => kind === 'witness');
      removeNode(stage, 'w1');
      stage.run(5000);
      n2.server.alterSystem({ userNames: 'ANY 1 (n3)' });
      const flushes = stallDisk(stage.server('n3'));
      stage.cluster.world.after(150_000, flushes);
      stage.writeThrough('n1');
      // An operator restarts the master as a standby.
      n1.stop(() => {
        n1.standbySignal = true;
        n1.start();
      });
      stage.untilDecision('n2', 'promoted');
      stage.run(500);
      n2.killWorker();
      stage.run(200);
      n2.startWorker();
      stage.untilMaster('n2');
      changeNodes(stage, (nodes) => [...nodes, ...witness], 'n2');
      stage.run(2000);
      removeNode(stage, 'n1', 'n2');
      stage.run(2000);
      stage.powerOff('n1', 'n2');
      stage.server('n3').crash('its disk');
      flushes();
      stage.run(100_000);
    },
    without: {
      rule: 'an epoch is kept only where its promise was seen to hold, with or without witnesses',
      replacements: one(
        'core/lease/witness.js',
        'registry.syncMembers.filter(showsEpoch).length >= registry.syncNeeded',
        "votersOf(k).every(({ kind }) => kind === 'node')",
      ),
      shows: /S2/,
    },
  },
];
