/** What pg_stat_replication shows of standbys that do not get anything (I10, I15, I25). */

import { removeWal } from '../../faults/process-faults.js';
import { targetOf } from '../../model/configuration.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe, seemsDead, writeOften } from '../steps/cluster.js';
import { asksForOldTimeline, backWithTail, strayMember } from '../steps/wal-tails.js';

const pointedAtOnce = one('core/roles/reconcile-standbys.js', 'mayConfirmFalsely(k, voter.name)', 'false');

export const misleadingWalsenders: readonly Scenario[] = [
  {
    name: 'I15 a standby that went on with the old master counts for rows that it does not have',
    why: 'it shows as streaming for a moment each time it asks, and what it has flushed is of the old timeline',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n4', 'n5'] },
    play(stage) {
      asksForOldTimeline(stage, 'n5', 'n2');
      stage.cut(['n1', 'n5'], ['n2', 'n3', 'n4']);
      // Nobody acknowledges these; n5 gets them.
      for (let i = 0; i < 300; i++) stage.write('n1');
      stage.untilMaster('n2');
      stage.writeThrough('n2');
      stage.run(5000);
      stage.powerOff('n1', 'n3');
      stage.run(10_000);
      stage.heal('n5', ['n2', 'n4']);
      // With n4 alone it is no majority, and must not go on without its standbys.
      for (let i = 0; i < 30; i++) {
        stage.run(1000);
        stage.write('n2');
      }
      stage.powerOff('n2', 'n4');
      stage.heal('n1', ['n3', 'n5']);
      stage.heal('n5', ['n3']);
      stage.boot('n1', 'n3');
      stage.untilAnyMaster(['n1', 'n3'], 180_000);
    },
    without: {
      rule: 'nobody has flushed what was never sent to it',
      // And a claim that gives its standbys no longer than a promotion: it asks for votes anew before it would go on without them.
      replacements: [
        ...one('core/model/types.js', 'sentLsn >= flushLsn', 'true'),
        ...one(
          'core/election/new-epoch.js',
          "e.cause === 'claim' ? failoverTimeMs(k.settings) : newSetBoundMs",
          'newSetBoundMs',
        ),
      ],
      shows: /S2|S4/,
    },
  },
  {
    name: 'I25 a standby that went on with the old master shows as streaming in most looks',
    why: 'each of them would begin anew the time after which it is rewound',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3', 'n4', 'n5'] },
    play(stage) {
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
      rule: 'who lacks the promotion streams only while its replay gets on',
      replacements: one('core/roles/coming-back.js', '!lacksPromotion || stray.moves', 'true'),
      shows: /n5 decided rejoined/,
    },
  },
  {
    name: 'I25 a host vanishes, and the standby that is left must be rewound before it can follow',
    why: 'the connection to the host that vanished shows as streaming until wal_sender_timeout',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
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
      rule: 'who has been silent for T does not stream',
      replacements: [{ file: 'core/replication/established.js', find: '!isSilent(name)', replace: 'true' }],
      shows: /L1/,
    },
  },
  {
    name: 'I12 the old master is back with more of its timeline as the next one dies',
    why: 'it shows as following the third one for moments, and PostgreSQL would let commits go by what it says',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n5'] },
    play: backWithTail,
    without: {
      rule: 'who is on a timeline before follows when this server sends to it',
      replacements: one('core/election/freeze.js', 'isOnEarlierTimeline(k, name)', 'false'),
      shows: /S2|S4/,
    },
  },
  {
    name: 'I10 a member of R got more of the old timeline while the new master was cut off',
    why: 'the new master claims anew, and what R was before its promotion was cut off says nothing of who can follow now',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    play(stage) {
      strayMember(stage);
      stage.heal(['n2', 'n4'], ['n3', 'n5']);
      stage.untilMaster('n2', 120_000);
      stage.cut('n2', ['n4', 'n5']);
      writeOften(stage, 'n2', 3000);
    },
    without: {
      rule: 'a claim leaves out of R who cannot follow',
      replacements: one(
        'core/election/new-epoch.js',
        'withoutStrays(k, e, syncRowOf(registry))',
        'syncRowOf(registry)',
      ),
      shows: /S4/,
    },
  },
  {
    name: 'I10 the same, and that member is out of reach while the new master claims',
    why: 'the connection to it still shows as streaming',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    play(stage) {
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
      rule: 'only who is in reach now is believed to follow',
      replacements: [
        ...one(
          'core/election/new-epoch.js',
          '|| e.frozen.has(name)',
          '|| ownLink(k).obs.replication.some((row) => row.name === name)',
        ),
        ...pointedAtOnce,
      ],
      shows: /S4/,
    },
  },
  {
    name: 'I10 the same, and the members that can follow lag for longer than T while it claims',
    why: 'the set of before would be taken, and that member with it',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    play(stage) {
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
      rule: 'who cannot follow is never let in again: the epoch begins degraded',
      replacements: one(
        'core/election/new-epoch.js',
        '{ ...syncRowOf(basis), needed: 0 }',
        'syncRowOf(basis)',
      ),
      shows: /S4/,
    },
  },
  {
    name: 'I12 a standby that is refused has said nothing yet when the candidate looks',
    why: 'its walsender shows as streaming, and nothing that was flushed beyond what was sent',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n5'] },
    play: (stage) => backWithTail(stage, 6),
    without: {
      rule: 'who follows has said how much it has',
      replacements: one(
        'core/replication/earlier-timeline.js',
        'hasFlushed(row, received)',
        "(hasFlushed(row, 0n) || (row.state === 'streaming' && row.flushLsn === null))",
      ),
      shows: /S2|S4/,
    },
  },
  {
    name: 'I15 a dead walsender speaks for a member that cannot follow, in a claim',
    why: 'it shows what that member had before it went on with the old timeline',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    play: claimsWithDeadSender,
    without: {
      rule: 'all that it has was sent from here',
      replacements: one(
        'core/replication/earlier-timeline.js',
        'hasFlushed(row, received)',
        'hasFlushed(row, 0n)',
      ),
      shows: /S4/,
    },
  },
  {
    name: 'I15 a dead walsender speaks for a node that the claim has left out',
    why: 'who streams and is near joins R',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    play: claimsWithDeadSender,
    without: {
      rule: 'who was seen on a timeline before joins R when it has flushed a row of this one',
      replacements: one('core/replication/master-sync.js', '!isOnEarlierTimeline(k, name)', 'true'),
      shows: /S4/,
    },
  },
  {
    name: 'I15 a member of the new R follows the master of before for a moment, whose claim comes to nothing',
    why: 'its ballot is left over, and the new master would point it back while commits go by its word',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n3', 'n4', 'n5'] },
    play(stage) {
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
    without: { rule: 'it leaves R before it is pointed here', replacements: pointedAtOnce, shows: /S4/ },
  },
];

/** The end of the connection by which n3 once followed never gets to n2. */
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
