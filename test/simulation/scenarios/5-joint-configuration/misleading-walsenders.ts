/** pg_stat_replication shows standbys as streaming that receive nothing (I10, I15, I25). */

import { removeWal } from '../../faults/process-faults.js';
import { targetOf } from '../../model/configuration.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe, seemsDead, writeOften } from '../steps/cluster.js';
import { asksForOldTimeline, backWithTail, strayMember } from '../steps/wal-tails.js';

const pointedAtOnce = one('core/roles/reconcile-standbys.js', 'mayConfirmFalsely(k, voter.name)', 'false');

export const misleadingWalsenders: readonly Scenario[] = [
  {
    name: 'I15 a standby that went on with the old master seems to confirm cluster states that it does not have',
    why: 'it shows as streaming for a moment at each attempt, and its flush position is on the old timeline',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n4', 'n5'] },
    script(stage) {
      asksForOldTimeline(stage, 'n5', 'n2');
      stage.cut(['n1', 'n5'], ['n2', 'n3', 'n4']);
      // Nobody acknowledges these commits, but n5 receives them.
      for (let i = 0; i < 300; i++) stage.write('n1');
      stage.untilMaster('n2');
      stage.writeThrough('n2');
      stage.run(5000);
      stage.powerOff('n1', 'n3');
      stage.run(10_000);
      // Its worker would rewind n5.
      stage.host('n5').killWorker();
      stage.heal('n5', ['n2', 'n4']);
      // n2 and n4 are no majority, so n2 must not go on without its standbys.
      for (let i = 0; i < 30; i++) {
        stage.run(1000);
        stage.write('n2');
      }
      stage.powerOff('n2', 'n4');
      stage.host('n5').startWorker();
      stage.heal('n1', ['n3', 'n5']);
      stage.heal('n5', ['n3']);
      stage.boot('n1', 'n3');
      stage.untilAnyMaster(['n1', 'n3'], 180_000);
    },
    without: {
      rule: 'a standby cannot have flushed WAL that was never sent to it',
      // The claim must also wait for its standbys no longer than a promotion. Otherwise it asks for votes
      // again before it goes on without them.
      replacements: [
        ...one('core/model/types.js', 'sentLsn >= flushLsn', 'true'),
        ...one(
          'core/election/new-epoch.js',
          "e.cause === 'claim' ? failoverTimeMs(k.settings) : newSetTimeoutMs",
          'newSetTimeoutMs',
        ),
      ],
      shows: /S2|S4/,
    },
  },
  {
    name: 'I25 a standby that went on with the old master shows as streaming in most polls',
    why: 'each such poll would restart the wait before its rewind',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      stage.server('n5').seemsToStream = true;
      stage.server('n5').recovery.refusedAfterMs = 8000;
      stage.cut(['n1', 'n5'], ['n2', 'n3', 'n4']);
      writeOften(stage, 'n1', 500);
      stage.powerOff('n1');
      stage.untilMaster('n2');
      stage.heal('n5');
      stage.run(60_000);
      stage.expectDecided('rejoined', 'n5');
    },
    without: {
      rule: 'a node that lacks the promotion counts as streaming only while its replay advances',
      replacements: one('core/roles/coming-back.js', '!lacksPromotion || standby.moves', 'true'),
      shows: /n5 decided rejoined/,
    },
  },
  {
    name: 'I25 a host vanishes, and the remaining standby must be rewound before it can follow',
    why: 'the connection to the host that vanished shows as streaming until wal_sender_timeout',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.run(1000);
      stage.resetStream('n2');
      for (let i = 0; i < 20; i++) stage.write('n1');
      stage.run(100);
      removeWal(stage.server('n1'));
      stage.powerOff('n3');
      stage.run(100);
      mustServe(stage, 105_000);
    },
    without: {
      rule: 'a standby that has been silent for T does not count as streaming',
      replacements: [{ file: 'core/replication/established.js', find: '!isSilent(name)', replace: 'true' }],
      shows: /L1/,
    },
  },
  {
    name: 'I12 the old master comes back with more WAL of its timeline just as its successor dies',
    why: 'it briefly shows as following the third master, and PostgreSQL would release commits by its flush position',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n5'] },
    script: backWithTail,
    without: {
      rule: 'a node on an earlier timeline follows only when this server sends WAL to it',
      replacements: one('core/election/repoint.js', 'isOnEarlierTimeline(k, name)', 'false'),
      shows: /S2|S4/,
    },
  },
  {
    name: 'I10 a member of R receives more of the old timeline while the new master is cut off',
    why: 'the new master claims again, and its earlier R does not show which nodes can follow now',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      strayMember(stage);
      stage.heal(['n2', 'n4'], ['n3', 'n5']);
      stage.untilMaster('n2', 120_000);
      stage.cut('n2', ['n4', 'n5']);
      writeOften(stage, 'n2', 3000);
    },
    without: {
      rule: 'a claim leaves nodes out of R that cannot follow',
      replacements: one(
        'core/election/new-epoch.js',
        'withoutStrays(k, e, syncStateOf(registry))',
        'syncStateOf(registry)',
      ),
      shows: /S4/,
    },
  },
  {
    name: 'I10 a member of R with more of the old timeline is unreachable while the new master claims',
    why: 'the connection to it still shows as streaming',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      strayMember(stage);
      stage.heal(['n2', 'n4'], ['n5']);
      stage.untilMaster('n2', 120_000);
      stage.heal('n2', ['n3']);
      const isPointed = () => targetOf(stage.server('n3').configuration.primaryConninfo).host === 'n2';
      stage.until('n3 is pointed at n2', isPointed);
      stage.cut('n2', ['n4', 'n5']);
      writeOften(stage, 'n2', 6000);
    },
    without: {
      rule: 'only a node that is reachable now counts as following',
      replacements: [
        ...one(
          'core/election/new-epoch.js',
          '|| e.frozen.has(name)',
          '|| ownLink(k).observation.replication.some((row) => row.name === name)',
        ),
        ...pointedAtOnce,
      ],
      shows: /S4/,
    },
  },
  {
    name: 'I10 a member of R has more of the old timeline, and the other members lag for longer than T while the new master claims',
    why: 'the claim would fall back on the previous R, including that member',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      const [late, lagMs] = [['n4', 'n5'], 18_000];
      strayMember(stage);
      stage.heal(['n2', 'n4'], ['n3', 'n5']);
      stage.at('n2', 'nodes-frozen', () =>
        stage.cluster.world.after(lagMs, () => {
          for (const name of late) stage.letStreamGo(name);
        }),
      );
      stage.untilDecision('n2', 'votes-held');
      const follows = (name: string) =>
        stage.server('n2').senders.some((sender) => sender.name === name && sender.connection.isWhole) &&
        stage.server(name).recovery.receiver?.host === 'n2';
      stage.until('both follow', () => late.every(follows));
      stage.run(5);
      for (const name of late) stage.stallStream(name);
      for (let i = 0; i < 3; i++) stage.write('n2');
      stage.untilMaster('n2', 120_000);
      stage.cut('n2', late);
      writeOften(stage, 'n2', 3000);
    },
    without: {
      rule: 'a node that cannot follow is never let back into R: the epoch begins degraded',
      replacements: one(
        'core/election/new-epoch.js',
        '{ ...syncStateOf(basis), needed: 0 }',
        'syncStateOf(basis)',
      ),
      shows: /S4/,
    },
  },
  {
    name: 'I12 a standby that cannot follow has sent no reply yet when the candidate polls',
    why: 'its walsender shows as streaming, and shows no flush position beyond what was sent',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n5'] },
    script: (stage) => backWithTail(stage, 6),
    without: {
      rule: 'a node follows only when it has reported its flush position',
      replacements: one(
        'core/replication/earlier-timeline.js',
        'hasFlushed(row, received)',
        "(hasFlushed(row, 0n) || (row.state === 'streaming' && row.flushLsn === null))",
      ),
      shows: /S2|S4/,
    },
  },
  {
    name: 'I15 during a claim, a dead walsender reports for a member of R that cannot follow',
    why: 'it shows what that member had before it went on with the old timeline',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script: claimsWithDeadSender,
    without: {
      rule: 'a node follows only if all its WAL was sent from here',
      replacements: one(
        'core/replication/earlier-timeline.js',
        'hasFlushed(row, received)',
        'hasFlushed(row, 0n)',
      ),
      shows: /S4/,
    },
  },
  {
    name: 'I15 a dead walsender reports for a node that the claim has left out of R',
    why: 'a standby that streams with little lag joins R',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script: claimsWithDeadSender,
    without: {
      rule: 'a node that was seen on an earlier timeline joins R only when it has flushed a cluster state of this one',
      replacements: one('core/replication/master-sync.js', '!isOnEarlierTimeline(k, name)', 'true'),
      shows: /S4/,
    },
  },
  {
    name: 'I15 a member of the new R briefly follows the old master, whose claim fails',
    why: 'its ballot is left over, and the new master would re-point it while commits rely on its flush position',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      const { network } = stage.cluster;
      const [old, lost] = [stage.server('n1'), ['n3', 'n5']];
      stage.at('n2', 'promoting', () => {
        stage.cut(['n2', 'n4'], lost);
        for (const name of lost) stage.endSessionOn(name, 'n2');
      });
      seemsDead(stage, 'n1', ['n2', 'n3', 'n4', 'n5']);
      for (let i = 0; i < 300; i++) stage.write('n1');
      stage.host('n1').killWorker();
      stage.untilDecision('n2', 'promoted');
      network.setSlow(old.machine, stage.server('n5').machine, 40);
      stage.heal('n1', lost);
      stage.host('n1').startWorker();
      stage.until(
        'n1 takes n3',
        () => targetOf(stage.server('n3').configuration.primaryConninfo).host !== 'n2',
      );
      stage.cut('n1', 'n5');
      stage.endSessionOn('n5', 'n1');
      stage.until('n3 has the tail', () => stage.server('n3').end >= old.end, 3000);
      stage.powerOff('n1');
      stage.endSessionOn('n3', 'n1');
      asksForOldTimeline(stage, 'n3', 'n2');
      stage.heal('n2', 'n5');
      stage.untilMaster('n2', 5000);
      stage.run(500);
      stage.heal('n2', 'n3');
      for (const name of ['n4', 'n5']) stage.stallStream(name);
      writeOften(stage, 'n2', 5000);
    },
    without: {
      rule: 'such a member leaves R before it is re-pointed',
      replacements: pointedAtOnce,
      shows: /S4/,
    },
  },
];

/** n2 never learns that the connection through which n3 once followed has ended. */
function claimsWithDeadSender(stage: Stage): void {
  stage.server('n3').seemsToStream = true;
  stage.server('n3').recovery.refusedAfterMs = 2000;
  strayMember(stage);
  for (const { name, connection } of stage.server('n2').senders)
    if (name === 'n3') connection.onEnd[1] = () => undefined;
  stage.host('n3').killWorker();
  stage.heal(['n2', 'n4'], ['n3', 'n5']);
  stage.untilMaster('n2', 120_000);
  stage.run(3000);
  stage.cut('n2', ['n4', 'n5']);
  writeOften(stage, 'n2', 6000);
}
