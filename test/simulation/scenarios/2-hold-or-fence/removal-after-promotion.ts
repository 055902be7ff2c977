/**
 * A node was removed around the time of its promotion, and the promise in its server's files does not settle
 * its role (I22).
 */
import { markFenced } from '../../model/own-server.js';
import { one, type Scenario } from '../scenario.js';
import { mustServe, waitsToPromote, writesOn } from '../steps/cluster.js';
import { pausesReplay, takesNoStandby } from '../steps/streams.js';
import { isPromotedWithItsRemoval, removalIsOnItsWay, removedUnseen } from './removal-during-promotion.js';
import { revoke } from './revoked-registry.js';

export const removalAfterPromotion: readonly Scenario[] = [
  {
    name: 'I22 a promoted server receives its own removal, loses power before it is fenced, and boots',
    why: 'the promise dates from the previous start, so the server would pass for a removed node that runs on its own',
    setting: { nodes: 5, names: '', neverMaster: ['n3', 'n4', 'n5'], settings: { fencingCommand: true } },
    script(stage) {
      const others = ['n3', 'n4', 'n5'];
      removedUnseen(stage);
      const letsIn = isPromotedWithItsRemoval(stage);
      stage.host('n2').killWorker();
      stage.until('n2 has left recovery', () => stage.server('n2').writable);
      stage.run(100);
      stage.powerOff('n2');
      letsIn();
      stage.isolate('n2');
      stage.heal('n1', others);
      stage.run(60_000);
      stage.heal('n2');
      stage.bootServerFirst('n2');
      stage.run(60_000);
      writesOn(stage, ['n1', 'n2'], 10_000);
    },
    without: {
      rule: 'an unrecorded promotion still counts after the server restarts',
      replacements: one('core/roles/removal.js', '&& hasBootedAsPromoted(observation)', '&& false'),
      shows: /^S[13]: /,
    },
  },
  {
    name: 'I21 a fenced node receives both the removal and the promotion of another node, and stops following it',
    why: 'its ballot is the only one that the next candidate sees, and points at nobody',
    setting: {
      nodes: 3,
      names: '',
      neverMaster: ['n3'],
      settings: { quorum: 'strict', fencingCommand: true },
    },
    script(stage) {
      const n3 = stage.server('n3');
      removedUnseen(stage);
      // The worker leaves a server like this after a promotion that failed before it began. Only a master
      // clears the fence.
      stage.host('n3').killWorker();
      n3.crash('ended by its guard');
      markFenced(n3, null);
      stage.host('n3').startWorker();
      const letsIn = isPromotedWithItsRemoval(stage, ['n3']);
      stage.host('n2').killWorker();
      pausesReplay(n3)();
      stage.until('n3 has the promotion', () => n3.branch.tli === 2);
      stage.isolate('n2');
      stage.until('n3 has left', () => n3.configuration.primaryConninfo.includes('no-server'), 5000);
      letsIn();
      stage.heal('n1', 'n3');
      writesOn(stage, ['n1', 'n2', 'n3'], 60_000);
    },
    without: {
      rule: 'a ballot that points at nobody is waited for on a fenced node, too',
      replacements: one(
        'core/election/rivals.js',
        'hasUnrecordedPromotion(observation) && observation.inRecovery',
        'hasUnrecordedPromotion(observation) && observation.inRecovery && !observation.fenced',
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I22 after a failover the registry is dropped and recreated, with another name for the master',
    why: "the promise of that promotion is still in the master's files, and no cluster state records it any more",
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      stage.powerOff('n1');
      stage.untilMaster('n2');
      stage.boot('n1');
      stage.run(60_000);
      const row = stage.row('n2');
      const grant = revoke(stage, 'n2');
      for (const name of ['n1', 'n2', 'n3']) stage.untilDecided(name, 'removed');
      const nodes = row.nodes.filter(({ name }) => name === 'n2').map((node) => ({ ...node, name: 'db2' }));
      const promotions = row.promotions.slice(-1).map(({ timeline, id }) => ({ timeline, id }));
      stage
        .server('n2')
        .writeRow({ ...row, epoch: 1, version: 1, master: 'db2', nodes, voters: nodes, promotions });
      stage.run(100);
      grant();
      stage.never('the master is ended', 30_000, () => !stage.server('n2').writable);
      stage.server('n2').writeRow({ ...row, version: row.version + 1 });
    },
    without: {
      rule: 'a promise counts only while the server is in recovery, or on a timeline that its cluster state does not reach',
      replacements: one(
        'core/roles/removal.js',
        '(observation.inRecovery || hasUnrecordedPromotion(observation))',
        'true',
      ),
      shows: /the master is ended/,
    },
  },
  {
    name: "I25 one of three workers reads of a removal that only the master has, the master is lost, and the worker's server crashes",
    why: 'the third node needs its vote',
    setting: { nodes: 3, names: '', settings: { quorum: 'strict' } },
    script(stage) {
      for (const name of ['n2', 'n3']) stage.at('n1', 'voter-removed', () => stage.host(name).stallWorker());
      removedUnseen(stage);
      const takesStandbys = takesNoStandby(stage.server('n1'));
      stage.resetStream('n2');
      stage.heal('n1', 'n2');
      stage.host('n2').resumeWorker();
      stage.untilDecided('n2', 'removed');
      stage.powerOff('n1');
      takesStandbys();
      stage.server('n2').crash('kill -9');
      stage.host('n3').resumeWorker();
      mustServe(stage, 180_000);
    },
    without: {
      rule: 'a standby that goes down after its worker has let go is started until a majority shows its removal',
      replacements: one('core/roles/removal.js', 'if (isLostTooSoon(k))', 'if (false)'),
      shows: /^L1: /,
    },
  },
  {
    name: 'I22 a node that is being promoted learns through its old stream that the registry was dropped',
    why: 'the other nodes have not received that, and elect a master',
    setting: { nodes: 5, names: '', settings: { fencingCommand: true } },
    script(stage) {
      const others = ['n3', 'n4', 'n5'];
      stage.run(20_000);
      stage.isolate('n1');
      const grant = revoke(stage, 'n1');
      const letsIn = removalIsOnItsWay(stage, []);
      stage.at('n2', 'nodes-frozen', () => {
        for (const name of others) stage.stallStream(name);
      });
      const goesOn = waitsToPromote(stage.server('n2').recovery);
      stage.untilDecision('n2', 'promoting');
      stage.run(200);
      stage.isolate('n2');
      goesOn();
      letsIn();
      for (const name of others) stage.resetStream(name);
      writesOn(stage, ['n2', ...others], 60_000);
      grant();
    },
    without: {
      rule: 'a promotion goes on under its lease until a majority shows that the registry is gone',
      replacements: one('core/roles/removal.js', '!inRecovery || isBeingPromoted(k)', '!inRecovery'),
      shows: /^S1: /,
    },
  },
];
