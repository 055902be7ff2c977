/**
 * Former masters come back: contested epochs (A4), one timeline number used twice (A8), and which master may
 * stay (B2, B9, B11, B12).
 */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { killWorkerAndGuard, withoutGuard } from '../steps/guards.js';

/**
 * n1 is cut off, and n3 and n4 elect n2. When pg_promote is sent, n2 reaches only n3, so no other node gets
 * the new timeline. n1 loses power before its worker fences it, and later boots writable beside n4 and n5.
 */
function promotedBeforeAMinority(stage: Stage): void {
  stage.isolate('n1');
  stage.cut('n5', ['n2', 'n3', 'n4']);
  stage.run(3000);
  stage.powerOff('n1');
  stage.at('n2', 'promoting', () => stage.cut(['n2', 'n3'], ['n4', 'n5']));
  stage.untilDecision('n2', 'promoted');
}

function formerMasterBoots(stage: Stage): void {
  stage.heal('n1', ['n4', 'n5']);
  stage.heal('n4', 'n5');
  stage.bootServerFirst('n1');
}

export const returningMasters: readonly Scenario[] = [
  {
    name: 'A4 a commit between the promotion and the established epoch is not acknowledged',
    why: 'a majority of the others knows nothing of the new epoch, and the former master may come back among them',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      promotedBeforeAMinority(stage);
      stage.run(100);
      const commit = stage.write('n2');
      stage.run(5000);
      stage.expect(
        'n3 has it, and still nobody acknowledges it',
        stage.has('n3', commit) && !commit.acknowledged,
      );
      stage.powerOff('n2');
      formerMasterBoots(stage);
      stage.untilMaster('n1');
      stage.untilDecided('n1', 'went-async');
      stage.writeThrough('n1');
      stage.boot('n2');
    },
    without: {
      rule: 'the commit hold is released only when the epoch is established',
      replacements: one(
        'core/election/new-epoch.js',
        'if (isFlushed && isConfirmed(k, turn, e))',
        'if (isKept)',
      ),
      shows: /^S[1234]: |nobody acknowledges it/,
    },
  },
  {
    name: 'A4 the former master takes the lease again after an election for another epoch',
    why: 'without a new epoch, the contested one would seem newer than the commits acknowledged now',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      promotedBeforeAMinority(stage);
      formerMasterBoots(stage);
      stage.untilMaster('n1');
      stage.expect('in an epoch above the one of n2', stage.row('n1').epoch > stage.row('n2').epoch);
      stage.untilDecided('n1', 'went-async');
      const commit = stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.heal(['n2', 'n3'], ['n4', 'n5']);
      stage.neverMaster(['n2', 'n3', 'n4', 'n5'], 60_000);
      stage.heal('n1');
      stage.boot('n1');
      const master = stage.untilAnyMaster(['n1', 'n2', 'n3', 'n4', 'n5']);
      stage.expect('the commit is there', stage.has(master, commit));
    },
    without: {
      rule: 'a claim keeps its epoch only with all votes and nothing newer in sight',
      replacements: one(
        'core/election/repoint.js',
        'e.epoch === known + 1 &&\n            held.length === votersOf(k).length &&\n            held.every((voter) => wouldShowLaterEpoch(k, voter)) &&\n            isPromiseSeen(k) &&',
        'true &&',
      ),
      shows: /^S[123]: |becomes master|above the one of n2|n1 is master/,
    },
  },
  {
    name: 'A4 a returning master loses its local session just as it has the votes, after an election for another epoch',
    why: 'the votes of a claim are no lease yet, because their servers have not been polled',
    setting: { nodes: 5, witnesses: 2, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.at('n2', 'promoting', () => stage.cut(['n2', 'n3'], ['w1', 'w2']));
      promotedBeforeAMinority(stage);
      stage.heal('n1', ['w1', 'w2']);
      stage.at('n1', 'votes-held', () => stage.endSessionOn('n1', 'n1'));
      formerMasterBoots(stage);
      stage.untilMaster('n1');
      stage.expectDecided('server-back', 'n1');
      stage.expect('in an epoch above the one of n2', stage.row('n1').epoch > stage.row('n2').epoch);
    },
    without: {
      rule: 'only a worker that won its place goes on as master when its server is back',
      replacements: one('core/roles/starting.js', 'k.leads && k.registry?.master', 'k.registry?.master'),
      shows: /above the one of n2/,
    },
  },
  {
    name: 'A8 two servers promoted from the same point have the same timeline number',
    why: 'PostgreSQL and pg_rewind notice nothing: "no rewind required", rc 0, on diverged data',
    setting: { nodes: 5, names: 'ANY 2 (n1, n2, n3, n4, n5)' },
    script(stage) {
      stage.powerOff('n1');
      stage.at('n2', 'promoting', () => stage.isolate('n2'));
      stage.untilDecision('n2', 'promoted');
      stage.run(100);
      stage.write('n2');
      const master = stage.untilAnyMaster(['n3', 'n4', 'n5']);
      stage.writeThrough(master);
      const numbers = [stage.server('n2'), stage.server(master)].map(({ branch }) => branch.tli);
      stage.expect('the same timeline number twice', numbers.join() === '2,2');
      stage.heal('n2');
      const rejoin = stage.untilDecision('n2', 'rejoin-started');
      stage.expect('n2 is copied, pg_rewind is not asked', rejoin.details['mode'] === 'copy-other-history');
      stage.untilDecision('n2', 'rejoined');
    },
    without: {
      rule: 'a timeline with another promotion behind it is another history',
      replacements: one(
        'core/history/ranking.js',
        'return observation.registry.promotionId !== expected;',
        'return false;',
      ),
      shows: /^S5: |pg_rewind is not asked/,
    },
  },
  {
    name: 'B2 the former master returns as a standby while a member of R is gone for good',
    why: 'it has every acknowledged commit, and too few members of R are left to prove that otherwise',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      const commit = stage.writeThrough('n1');
      stage.powerOff('n3');
      stage.server('n1').crash('kill -9');
      const master = stage.untilAnyMaster(['n1', 'n2']);
      stage.expect('the commit is there', stage.has(master, commit));
      stage.expect('n1 came back fenced', stage.decisions('server-retired', 'n1').length > 0);
      stage.writeThrough(master);
    },
    without: {
      rule: 'the master of the newest epoch, read to the end, counts for all of R',
      replacements: one(
        'core/election/repoint.js',
        'const verdict = restriction(registry, here, formerHere);',
        'const verdict = restriction(registry, here, false);',
      ),
      shows: /^not in 90000 ms: one of n1, n2 is master/,
    },
  },
  {
    name: 'B9 the master of an old epoch stays writable and has no worker',
    why: 'it answers as a master, and an election that waits for it waits for ever',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)' },
    script(stage) {
      stage.isolate('n1');
      killWorkerAndGuard(stage.host('n1'));
      stage.untilMaster('n2');
      stage.heal('n1');
      stage.untilDecision('n2', 'leftover-held');
      stage.run(1000);
      const stray = stage.write('n1');
      stage.powerOff('n2');
      const master = stage.untilAnyMaster(['n3', 'n4', 'n5']);
      stage.writeThrough(master);
      stage.expect('n1 is writable all the while', stage.server('n1').writable);
      stage.expect('and acknowledges nothing', !stray.acknowledged);
    },
    without: {
      rule: 'only a writable server with the newest epoch stops an election',
      replacements: one(
        'core/election/candidacy.js',
        'if (link.observation.inRecovery || link.observation.registry?.epoch !== registry.epoch)\n            continue;\n        if (registry.master === link.voter)',
        'if (link.observation.inRecovery)\n            continue;\n        if (registry.master !== null)',
      ),
      shows: /^not in 90000 ms: one of n3, n4, n5 is master/,
    },
  },
  {
    name: 'B9 a former master boots before its worker, and its server still acknowledges',
    why: 'with sync off only stopping the server helps, so the first poll that shows a newer master decides',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.powerOff('n1');
      stage.untilAnyMaster(['n2', 'n3']);
      stage.run(1000);
      // Commits do not start to wait, because the checkpointer never handles the reload.
      stage.server('n1').checkpointerBusyUntil = Number.POSITIVE_INFINITY;
      stage.bootServerFirst('n1');
      stage.writeAll();
      stage.untilDecision('n1', 'claim-failed', 100);
    },
    without: {
      rule: 'a claim is given up as soon as a newer master is known, whatever it waits for',
      replacements: one('core/election/election.js', 'if (registry === null ||', 'if (true ||'),
      shows: /n1 decides claim-failed/,
    },
  },
  {
    name: 'B11 a master claims again under write load',
    why: 'a node that reads its own position first finds every voter ahead',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      // Without all votes, the claim needs a full election.
      stage.powerOff('n3');
      const until = stage.now + 2000;
      const writeAlways = () => {
        if (stage.now < until && stage.server('n1').writable) {
          stage.write('n1');
          stage.cluster.world.after(0.2, writeAlways);
        }
      };
      writeAlways();
      stage.host('n1').killWorker();
      stage.run(500);
      stage.host('n1').startWorker();
      stage.untilDecision('n1', 'master-ready');
      stage.run(2000);
      stage.expectNotDecided('peer-ahead');
      stage.expectNotDecided('claim-failed');
    },
    without: {
      rule: 'a voter is compared with what this server had after the voter was read',
      replacements: one(
        'core/election/repoint.js',
        "if (e.cause === 'claim' && ownLink(k).observedAt < link.observationDoneAt)",
        'if (false)',
      ),
      shows: /decided peer-ahead|n1 decides master-ready/,
    },
  },
  {
    name: 'B12 the worker of a healthy master hangs for longer than the lease',
    why: 'a short hang must not cost a crash recovery, because nothing is acknowledged without the standbys',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      const { incarnation } = stage.server('n1');
      stage.host('n1').stallWorker();
      // Too short for the guard to stop the server.
      stage.run(10_500);
      stage.host('n1').resumeWorker();
      stage.untilDecision('n1', 'lease-lapsed');
      stage.untilMaster('n1');
      stage.writeThrough('n1');
      stage.expect('no crash recovery', stage.server('n1').incarnation === incarnation);
    },
    without: {
      rule: 'with sync on, a master whose lease lapses holds commits and claims again',
      replacements: one(
        'core/roles/master.js',
        'if ((k.registry?.syncNeeded ?? 0) > 0)\n        return enterReclaim(k, turn, Math.max(k.now, m.leaseUntil));',
        '',
      ),
      shows: /no crash recovery|n1 is master/,
    },
  },
  {
    name: 'B12 a worker that hung past its lease reports the lapse, also if it first finds its own session ended',
    why: 'the lapse is the alert that explains why the master was fenced',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      stage.host('n1').stallWorker();
      stage.endSessionOn('n1', 'n1');
      stage.run(10_500);
      stage.host('n1').resumeWorker(true);
      stage.untilDecision('n1', 'server-lost');
      stage.expectDecided('lease-lapsed', 'n1');
    },
    without: {
      rule: 'a master that loses its own session reports a lease that has lapsed',
      replacements: one('core/roles/master.js', 'loseOwnSession(k, turn, m);', 'enterDown(k, turn, true);'),
      shows: /lease-lapsed/,
    },
  },
  {
    name: 'B12 the network of the master is down for less than the lease',
    why: 'all voters are healthy, and only answer late',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const { incarnation } = stage.server('n1');
      stage.cluster.watcher.steady = true;
      stage.isolate('n1');
      stage.run(6000);
      stage.heal('n1');
      stage.run(10_000);
      stage.expectNotDecided('lease-lapsed');
      stage.expect('no crash recovery', stage.server('n1').incarnation === incarnation);
    },
    without: {
      rule: 'a master waits for an answer on the session of a vote as long as the vote is good',
      replacements: one('core/links/turn.js', ', maxWaitMs(k, link));', ', 0);'),
      shows: /^L2: |decided lease-lapsed/,
    },
  },
  {
    name: 'B12 sync off: a master that is cut off stops its server as soon as the lease lapses',
    why: 'without synchronous standbys, only stopping the server keeps it from acknowledging beside another master',
    setting: { nodes: 3, names: '' },
    script(stage) {
      withoutGuard(stage.host('n1'));
      stage.writeAll();
      stage.isolate('n1');
      stage.untilDecision('n1', 'lease-lapsed', 11_000);
      stage.untilAnyMaster(['n2', 'n3'], 20_000);
      stage.run(5000);
      stage.expectDecided('server-retired', 'n1');
    },
    without: {
      rule: 'a lapsed master with sync off ends its server',
      replacements: one(
        'core/roles/master.js',
        'retire(k, turn);\n}\nexport function ingestMaster',
        '}\nexport function ingestMaster',
      ),
      shows: /^S1: |n1 is down/,
    },
  },
];
