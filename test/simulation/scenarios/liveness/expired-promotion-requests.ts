/**
 * A standby was asked to promote, and the promotion comes too late or never. Its timeline must not pass for
 * an interrupted promotion of the current epoch. A server that has restarted since must not be stopped for
 * that request (I8, I17, I21, I25).
 */

import { withMaintenance } from '../../model/planned-work.js';
import { forkUnknown } from '../6-no-lost-commit/manual-promotions.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { masterOutlivesRequest, mustServe, waitsToPromote, writesOn } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

/**
 * n2 is asked to promote, replays the next cluster state of the old master, and then leaves recovery on a
 * timeline of its own.
 */
function promotedTooLate(stage: Stage, meanwhile?: () => void): void {
  const { server } = stage.host('n2');
  stage.run(20_000);
  stage.host('n3').stallWorker();
  const { replays, isNew } = masterOutlivesRequest(stage);
  stage.host('n3').resumeWorker();
  writesOn(stage, ['n1'], 1000);
  meanwhile?.();
  writesOn(stage, ['n1'], 1000);
  replays(10_000);
  writesOn(stage, ['n1'], 5000, () => server.writable);
  stage.expect('n2 has the new cluster state and has left recovery', isNew('n2') && server.writable);
}

/**
 * n2 is asked to promote, and its host is lost. n1 leads again. The server of n2 boots without its worker,
 * and streams.
 */
function askedAndBooted(stage: Stage): void {
  stage.run(1000);
  waitsToPromote(stage.server('n2').recovery);
  stage.at('n2', 'promoting', () => stage.cluster.world.after(40, () => stage.powerOff('n2')));
  stage.powerOff('n1');
  stage.until('n2 is lost', () => !stage.host('n2').powered);
  Reflect.deleteProperty(stage.server('n2').recovery, 'startupStep');
  stage.boot('n1');
  stage.untilMaster('n1');
  stage.host('n2').powerOn();
  stage.server('n2').start();
  stage.run(30_000);
  stage.expect(
    'n2 streams',
    stage.server('n1').senders.some(({ name }) => name === 'n2'),
  );
}

/** A core that counts the promise of a server that has restarted since. */
export const stillPromised = one(
  'core/history/ranking.js',
  'told.promisedBy === startedAt',
  'told.promisedBy !== undefined',
);

const nobodyElse = { neverMaster: ['n4', 'n5'] } as const;

export const expiredPromotionRequests: readonly Scenario[] = [
  {
    name: "I25 sync off: a promotion completes after the old master's next cluster state, and the old master goes on and is lost",
    why: 'the node would go first as an interrupted promotion of this epoch, although it lacks WAL that all others have',
    setting: { nodes: 5, names: 'ANY 2 (n1, n2, n3, n4, n5)', ...nobodyElse },
    script(stage) {
      promotedTooLate(stage, () => {
        stage.configureStandbyNames('');
        stage.until('sync is off', () => stage.row('n1').syncWished === 0);
      });
      writesOn(stage, ['n1', 'n2', 'n2', 'n2'], 1000);
      const commit = stage.write('n1');
      stage.run(500);
      stage.expectOn(commit, ['n1', 'n3', 'n4', 'n5']);
      stage.powerOff('n1');
      stage.host('n3').stallWorker();
      stage.host('n2').startWorker();
      stage.run(60_000);
      stage.host('n3').resumeWorker();
      const master = stage.untilAnyMaster(['n2', 'n3']);
      stage.expect('the new master has what n3, n4 and n5 had', stage.has(master, commit));
    },
    without: {
      rule: 'a promotion that came after the cluster state of a later master does not go first',
      replacements: [
        ...one('core/history/ranking.js', '&&\n        !isTooLate(observation)', ''),
        ...forkUnknown,
      ],
      shows: /the new master has|^L1/,
    },
  },
  {
    name: "I25 a promotion completes after the old master's next cluster state, the node writes more WAL, and the old master is lost",
    why: 'its WAL passes for a later timeline that the others must follow, but they have more of the previous one',
    setting: { nodes: 5, names: 'ANY 2 (n1, n2, n3, n4, n5)', ...nobodyElse },
    script(stage) {
      promotedTooLate(stage);
      writesOn(stage, ['n1', 'n2', 'n2', 'n2'], 2000);
      stage.powerOff('n1');
      stage.host('n2').startWorker();
      stage.run(60_000);
      mustServe(stage, 600_000);
    },
    without: {
      rule: 'a promotion that came after the cluster state of a later master leads nowhere, however long its log is',
      replacements: [
        ...one('core/history/ranking.js', 'if (isTooLate(observation) ||', 'if (false ||'),
        ...forkUnknown,
      ],
      shows: /^L1: /,
    },
  },
  {
    name: 'I21 a server that was asked to promote leaves recovery while its next worker stands for election',
    why: 'sync off: that worker waits for the lease of a rival with the votes in hand',
    setting: { nodes: 5, names: '', ...nobodyElse, settings: { startupGraceMs: 0 } },
    script(stage) {
      const { world } = stage.cluster;
      const goOn = waitsToPromote(stage.server('n2').recovery);
      stage.run(1000);
      stage.at('n2', 'promoting', () => {
        world.after(40, () => killWorkerAndGuard(stage.host('n2')));
        world.after(240, () => stage.host('n2').startWorker());
      });
      stage.at('n3', 'promoted', () => {
        // n3 does not notice that its sessions have ended, and believes in its votes until lease_ttl is over.
        stage.cut('n3', ['n1', 'n2', 'n4', 'n5']);
        for (const voter of ['n2', 'n4', 'n5']) stage.endSessionOn(voter, 'n3');
      });
      stage.powerOff('n1');
      stage.untilDecision('n3', 'promoted');
      stage.at('n2', 'election-rivals', () => world.after(20, goOn));
      writesOn(stage, ['n2', 'n3'], 20_000, () => stage.decisions('election-rivals', 'n2').length > 0);
      writesOn(stage, ['n2', 'n3'], 20_000);
      stage.heal('n3');
      stage.run(30_000);
    },
    without: {
      rule: 'a worker holds the commits of a server that the previous worker asked to promote',
      replacements: one('core/roles/standby.js', ' && !isAskedToPromote(observation)', ''),
      shows: /^S1: /,
    },
  },
  {
    name: 'I17 a ballot records the same timeline number twice',
    why: 'the followed candidate created that timeline and this server promised it too, so its origin is unknown',
    setting: { nodes: 5, names: 'ANY 3 (n1, n2, n3, n4, n5)', ...nobodyElse },
    script(stage) {
      const { world } = stage.cluster;
      const others = ['n3', 'n4', 'n5'];
      stage.run(1000);
      stage.at('n2', 'promoting', () => {
        world.after(2, () => killWorkerAndGuard(stage.host('n2')));
        world.after(5, () => stage.cut('n2', ['n1', ...others]));
      });
      const goOn = waitsToPromote(stage.server('n3').recovery);
      stage.at('n3', 'promoting', () => world.after(40, () => killWorkerAndGuard(stage.host('n3'))));
      stage.powerOff('n1');
      stage.until('n2 is promoted', () => stage.server('n2').writable);
      stage.run(200);
      stage.host('n2').startWorker();
      stage.until('n3 was asked', () => stage.decisions('promoting', 'n3').length > 0);
      stage.until('n2 is fenced', () => stage.server('n2').life === 'up' && stage.server('n2').inRecovery);
      stage.forgetDecisions();
      // n2 comes back and re-points n3, but is lost before it gets any further.
      stage.at('n2', 'nodes-frozen', () => world.after(0, () => stage.powerOff('n2')));
      stage.heal('n2', others);
      stage.until('n2 is lost', () => !stage.host('n2').powered);
      goOn();
      stage.until('n3 has left recovery', () => stage.server('n3').writable);
      writesOn(stage, ['n3'], 1500);
      stage.host('n3').startWorker();
      writesOn(stage, ['n3'], 120_000);
    },
    without: {
      rule: 'the election behind a timeline that is recorded twice is unknown',
      replacements: one('core/history/ballot.js', 'told.size > 1 ? 0 : Math.max', 'Math.min'),
      shows: /S5/,
    },
  },
  {
    name: 'I25 a host is lost as its server is asked to promote, and its worker starts later than its server',
    why: 'the worker would stop a server that will no longer be promoted, and the master needs its vote',
    setting: { nodes: 3, names: '' },
    script(stage) {
      askedAndBooted(stage);
      stage.forgetDecisions();
      stage.powerOff('n3');
      stage.run(30_000);
      stage.host('n2').startWorker();
      stage.run(30_000);
      stage.expectNotDecided('server-retired', 'n1');
    },
    without: {
      rule: 'a promotion is promised until the end of the server that was asked',
      replacements: stillPromised,
      shows: /server-retired/,
    },
  },
  {
    name: 'I25 a node that was asked to promote is put into maintenance, and its worker comes back',
    why: 'the worker would stop a server that nobody starts again',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.run(1000);
      waitsToPromote(stage.server('n2').recovery);
      stage.at('n2', 'promoting', () =>
        stage.cluster.world.after(40, () => killWorkerAndGuard(stage.host('n2'))),
      );
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoting');
      stage.run(100);
      stage.boot('n1');
      stage.untilMaster('n1');
      const row = stage.row('n1');
      stage.server('n1').writeRow(withMaintenance({ ...row, version: row.version + 1 }, 'n2', true));
      stage.host('n1').hint();
      stage.run(1000);
      stage.host('n2').startWorker();
      stage.run(20_000);
      stage.expectNotDecided('server-retired', 'n2');
      Reflect.deleteProperty(stage.server('n2').recovery, 'startupStep');
      stage.server('n2').crash('kill -9');
      stage.server('n2').start();
    },
    without: {
      rule: 'in maintenance no server is ended for a promotion that was asked for',
      replacements: one('core/step.js', 'if (isInMaintenance(registry, k.settings.name))', 'if (false)'),
      shows: /server-retired/,
    },
  },
];
