/**
 * Promotions that only the promoted server knows of: the old master did not notice them, or they were never
 * recorded (I1, I17, I26).
 */
import { rowBelowBallot } from '../../mutations/mutation.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { restartWorker, seemsDead } from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

const noGap = (shows: RegExp): Without => ({
  rule: 'a master claims again when a regained vote shows a ballot above its epoch',
  replacements: one('core/roles/master.js', 'if (fought !== undefined && leftOver === false)', 'if (false)'),
  shows,
});

/**
 * n1 seems dead, and these voters elect n2. n2 is cut off from them and from n1 as soon as it is promoted.
 */
function promotedAlone(stage: Stage, voters: readonly string[]): void {
  stage.at('n2', 'promoted', () => {
    for (const voter of voters) stage.endSessionOn(voter, 'n2');
    stage.cut('n2', ['n1', ...voters]);
  });
  seemsDead(stage, 'n1', ['n2', ...voters]);
  stage.untilDecision('n2', 'promoted', 5000);
}

/** n1 is lost, and two elections fail at fencing_command. Returns the last candidate. */
function electionsFail(stage: Stage): string {
  stage.run(1000);
  for (const host of stage.cluster.hosts) host.hookWorks = false;
  stage.powerOff('n1');
  const failures = () => stage.decisions('fencing-command-failed');
  stage.until('two elections came to nothing', () => failures().length >= 2, 200_000);
  return failures().at(-1)?.host ?? '';
}

/** Heals the links one by one, each well within the lease that the other votes still give. */
function healOneByOne(stage: Stage, name: string, others: readonly string[]): void {
  stage.run(5);
  for (const other of others) {
    stage.heal(name, [other]);
    stage.run(700);
  }
}

export const unnoticedPromotions: readonly Scenario[] = [
  {
    name: 'I1 a standby is promoted and cut off with its new epoch, and the master regains its votes before its lease ends',
    why: 'the master would go on in the old epoch, and its commits would seem older than a cluster state that no other node has',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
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
    name: 'I17 one of five nodes is promoted and lost before it records its epoch, and the master regains its votes in time',
    why: 'the next election would use the same epoch, so two promotions with one timeline number could not be told apart',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)' },
    script(stage) {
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
      // Wait until n2 has left R.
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
    name: 'I26 a node comes back with the ballot of a failed election, and the other standby goes down',
    why: 'the master has had a majority all the time, so nobody else can have been elected',
    setting: { nodes: 3, names: '', neverMaster: ['n3'], settings: { fencingCommand: true } },
    script(stage) {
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
      rule: 'a ballot that is on no majority proves nothing',
      replacements: one('core/lease/outvoted.js', 'if (without.length >= neededVotes(k))', 'if (false)'),
      shows: /n1 decided server-retired/,
    },
  },
  {
    name: 'I1 one of five nodes is promoted and cut off with its new epoch, and the master regains two votes at once',
    why: 'a node that is pointed back before all have answered shows no ballot any more, and would support the old epoch',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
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
      rule: 'while in doubt, the master re-points no node that shows such a ballot',
      replacements: one(
        'core/roles/master.js',
        'leftOver === null && link.observation !== null && isOutvoted(k, link.observation)',
        'link === fought && leftOver === null',
      ),
      shows: /S[23]/,
    },
  },
  {
    name: "I1 a standby is promoted with the witness's vote and cut off, and the standby names change while the master is in doubt",
    why: 'the witness would store a change of the old epoch, and the promoted node comes back with a newer epoch that lacks it',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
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
      rule: 'a master in doubt about a ballot changes nothing',
      replacements: [
        ...one('core/roles/master.js', 'm.lapsedAt !== null || leftOver === null', 'm.lapsedAt !== null'),
        ...rowBelowBallot,
      ],
      shows: /S3/,
    },
  },
  {
    name: "I26 the witness has the ballot of a failed election, the standby is down, and the master's worker restarts",
    why: "the ballot would pass for a rival's until the next epoch, and any missing vote would cost the master its role",
    setting: { nodes: 2, witnesses: 1, names: '', settings: { fencingCommand: true } },
    script(stage) {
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
        "voter?.kind === 'witness' && isOutvoted(k, observation)",
        'false',
      ),
      shows: /n1 decided server-retired/,
    },
  },
];
