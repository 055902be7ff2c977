/** Promotions that nobody but the promoted server knows of: their old master did not notice, or they never got their row. */
import { rowBelowBallot } from '../../mutations/mutation.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { restartWorker, seemsDead } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

const noGap = (shows: RegExp): Without => ({
  rule: 'a ballot above the own epoch on a vote that was had again is answered by a new claim',
  replacements: one('core/roles/master.js', 'if (fought !== undefined && leftOver === false)', 'if (false)'),
  shows,
});

/** n1 seems dead, n2 is promoted by those voters, and is cut off from them and n1 as soon as it has its row. */
function promotedAlone(stage: Stage, voters: readonly string[]): void {
  stage.at('n2', 'promoted', () => {
    for (const voter of voters) stage.endSessionOn(voter, 'n2');
    stage.cut('n2', ['n1', ...voters]);
  });
  seemsDead(stage, 'n1', ['n2', ...voters]);
  stage.untilDecision('n2', 'promoted', 5000);
}

/** n1 is lost, and two elections get no further than fencing_command. Returns who stood last. */
function electionsFail(stage: Stage): string {
  stage.run(1000);
  for (const host of stage.cluster.hosts) host.hookWorks = false;
  stage.powerOff('n1');
  const failures = () => stage.decisions('fencing-command-failed');
  stage.until('two elections came to nothing', () => failures().length >= 2, 200_000);
  return failures().at(-1)?.host ?? '';
}

/** One after the other, each well within the lease that the rest still give. */
function healOneByOne(stage: Stage, name: string, others: readonly string[]): void {
  stage.run(5);
  for (const other of others) {
    stage.heal(name, [other]);
    stage.run(700);
  }
}

export const unnoticedPromotions: readonly Scenario[] = [
  {
    name: 'I1 a standby is promoted and cut off with its row, and the master has its votes again before its lease is over',
    why: 'it would go on in the old epoch, and what it acknowledges would be older than a row that nobody else has',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    play(stage) {
      const witness = stage.cluster.witnesses[0]?.name ?? '';
      stage.run(1000);
      promotedAlone(stage, [witness]);
      healOneByOne(stage, 'n1', [witness]);
      stage.run(30_000);
      for (let i = 0; i < 20; i++) stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.heal('n2', [witness]);
      stage.writeAll();
      stage.run(120_000);
    },
    without: noGap(/S[23]/),
  },
  {
    name: 'I17 the same with five nodes, and the promoted one never wrote its row',
    why: 'the next election would fight for the same epoch, and two promotions of one timeline could not be told apart',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)' },
    play(stage) {
      const others = ['n3', 'n4', 'n5'];
      const { world } = stage.cluster;
      stage.run(1000);
      stage.at('n2', 'promoting', () => {
        world.after(2, () => killWorkerAndGuard(stage.host('n2')));
        world.after(5, () => stage.cut('n2', ['n1', ...others]));
      });
      seemsDead(stage, 'n1', ['n2', ...others]);
      stage.untilDecision('n2', 'promoting', 5000);
      stage.until('n2 is promoted', () => stage.server('n2').writable, 2000);
      stage.powerOff('n2');
      healOneByOne(stage, 'n1', others);
      // Until R is without n2.
      stage.run(60_000);
      stage.writeThrough('n1');
      stage.powerOff('n1');
      const master = stage.untilAnyMaster(others);
      for (let i = 0; i < 50; i++) stage.write(master);
      stage.run(1000);
      stage.heal('n2');
      stage.boot('n2');
      stage.run(60_000);
    },
    without: noGap(/S[235]/),
  },
  {
    name: 'I26 a node comes back with the ballot of an election that came to nothing, and the other one is restarted',
    why: 'the master has had a majority all the while, so nobody else can have been elected',
    setting: { nodes: 3, names: '', neverMaster: ['n3'], settings: { fencingCommand: true } },
    play(stage) {
      const candidate = electionsFail(stage);
      const other = candidate === 'n2' ? 'n3' : 'n2';
      stage.powerOff(other);
      stage.boot('n1');
      stage.untilMaster('n1');
      for (const host of stage.cluster.hosts) host.hookWorks = true;
      stage.run(30_000);
      stage.forgetDecisions();
      stage.boot(other);
      stage.run(20_000);
      stage.powerOff(candidate);
      stage.run(30_000);
      stage.expectNotDecided('server-retired', 'n1');
    },
    without: {
      rule: 'a ballot that no majority has says nothing',
      replacements: one('core/lease/outvoted.js', 'if (without.length >= neededVotes(k))', 'if (false)'),
      shows: /n1 decided server-retired/,
    },
  },
  {
    name: 'I1 a standby of five is promoted and cut off with its row, and the master has two votes again at once',
    why: 'whoever is pointed back before all have answered shows no ballot any more, and would speak for the old epoch',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.cut('n2', 'n5');
      stage.run(6000);
      promotedAlone(stage, ['n3', 'n4']);
      stage.run(5);
      stage.heal('n1', ['n3', 'n4']);
      stage.run(60_000);
      for (let i = 0; i < 20; i++) stage.writeThrough('n1');
      stage.powerOff('n1');
      stage.heal('n2', ['n3', 'n4', 'n5']);
      stage.writeAll();
      stage.run(60_000);
    },
    without: {
      rule: 'in doubt nobody who shows such a ballot is pointed anywhere',
      replacements: one(
        'core/roles/master.js',
        'leftOver === null && link.obs !== null && isOutvoted(k, link.obs)',
        'link === fought && leftOver === null',
      ),
      shows: /S[23]/,
    },
  },
  {
    name: 'I1 the same with a witness, and the wish is changed in the moment of doubt',
    why: 'the witness would keep a row of the old epoch, and the promoted one is back with a newer one that lacks it',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      const witness = stage.cluster.witnesses[0]?.name ?? '';
      stage.run(7000);
      promotedAlone(stage, [witness]);
      stage.run(2);
      stage.heal('n1', [witness]);
      stage.run(20);
      stage.configureStandbyNames('ANY 1 (n1, n2)');
      stage.run(500);
      stage.powerOff('n1');
      stage.heal('n2', [witness]);
      stage.run(60_000);
    },
    without: {
      rule: 'in doubt the master changes nothing',
      replacements: [
        ...one('core/roles/master.js', 'm.lapsedAt !== null || leftOver === null', 'm.lapsedAt !== null'),
        ...rowBelowBallot,
      ],
      shows: /S3/,
    },
  },
  {
    name: 'I26 the witness has the ballot of an election that came to nothing, the standby is down, and the worker of the master is started again',
    why: 'it would pass for one of a rival until the next epoch, and each missing vote would cost the master',
    setting: { nodes: 2, witnesses: 1, names: '', settings: { fencingCommand: true } },
    play(stage) {
      const witness = stage.cluster.witnesses[0]?.name ?? '';
      electionsFail(stage);
      stage.cut('n1', witness);
      stage.boot('n1');
      stage.untilMaster('n1');
      for (const host of stage.cluster.hosts) host.hookWorks = true;
      stage.heal('n1');
      stage.run(30_000);
      stage.forgetDecisions();
      stage.powerOff('n2');
      stage.run(30_000);
      restartWorker(stage);
      stage.run(30_000);
      stage.expectNotDecided('server-retired', 'n1');
    },
    without: {
      rule: 'the master takes such a ballot away from a witness, too',
      replacements: one(
        'core/roles/reconcile-standbys.js',
        "voter?.kind === 'witness' && isOutvoted(k, obs)",
        'false',
      ),
      shows: /n1 decided server-retired/,
    },
  },
];
