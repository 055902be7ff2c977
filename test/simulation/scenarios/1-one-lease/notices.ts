/**
 * Sync off: notices to a master whose worker is silent. They prove that its lease has ended, and cost it
 * nothing if it is back in time (I21, I26).
 */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { resetVotes, restartWorker, writesOn } from '../steps/cluster.js';
import { noTrace, silenceProves } from '../steps/removed-lease-waits.js';
import { hasNotice, isResetOnWitness, setLeaseTtl, untilContact } from '../steps/sessions.js';

const standbys = ['n2', 'n3'];

function untilNotice(stage: Stage, giver: string, voters: readonly string[]): void {
  stage.until(
    `${giver} has given notice`,
    () => voters.every((voter) => hasNotice(stage, giver, voter)),
    15_000,
  );
}

function expectSameEpoch(stage: Stage): void {
  const { epoch } = stage.row('n1');
  writesOn(stage, ['n1'], 20_000, undefined, 500);
  stage.expectNotDecided('lease-lapsed');
  stage.expect('n1 leads in its epoch', stage.isMaster('n1') && stage.row('n1').epoch === epoch);
}

/** n1 renews its vote on the witness, and is then cut off. */
function fallsSilent(stage: Stage): void {
  stage.cut('n1', 'n2');
  stage.run(6000);
  untilContact(stage, 'n1', 'w1');
  stage.cut('n1', 'w1');
}

/** The witness frees that vote as soon as n2 has polled it under its notice. */
function isResetUnderNotice(stage: Stage): void {
  untilNotice(stage, 'n2', ['w1']);
  stage.run(600);
  isResetOnWitness(stage);
}

export const notices: readonly Scenario[] = [
  {
    name: "I26 the master's worker hangs until notice is given, and is back in time",
    why: 'its renewals count for nothing while the notices stand',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.host('n1').stallWorker();
      for (const giver of standbys) untilNotice(stage, giver, standbys);
      stage.host('n1').resumeWorker();
      expectSameEpoch(stage);
      stage.expectDecided('under-notice', 'n1');
      stage.expectNotDecided('server-lost');
    },
    without: {
      rule: 'a node that has given notice polls often, and withdraws the notice',
      replacements: one('core/lease/notice.js', 'link.observedAt + noticePollMs(k.settings)', 'null'),
      shows: /server-lost/,
    },
  },
  {
    name: "I26 the master's worker is back in time, but the worker that gave notice hangs",
    why: 'nobody withdraws those notices',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.host('n1').stallWorker();
      untilNotice(stage, 'n2', standbys);
      stage.host('n2').stallWorker();
      stage.host('n1').resumeWorker();
      expectSameEpoch(stage);
    },
    without: {
      rule: 'a notice that stays is ended with its session',
      replacements: one('core/links/renewal.js', ": 'end'", ": 'ask'"),
      shows: /lease-lapsed/,
    },
  },
  {
    name: "I26 the master's worker restarts, and notice is given on one voter meanwhile",
    why: 'without all votes its claim would start a new epoch',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.host('n1').killWorker();
      stage.run(10);
      stage.host('n2').hint();
      untilNotice(stage, 'n2', ['n2']);
      stage.host('n1').startWorker();
      expectSameEpoch(stage);
    },
    without: {
      rule: 'a vote whose notice is about to go is waited for',
      replacements: one('core/election/voting.js', '=> isNoticeEnding(k, link)', '=> false'),
      shows: /in its epoch/,
    },
  },
  {
    name: 'I21 a master retakes a vote under a notice, and that session is reset before the next poll',
    why: 'nobody has seen that session',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      stage.cut('n1', 'n2');
      stage.run(20_000);
      untilContact(stage, 'n1', 'n3');
      stage.cut('n1', 'n3');
      stage.run(7000);
      stage.host('n2').stallWorker();
      stage.heal('n1', 'n2');
      stage.untilDecided('n1', 'under-notice', 2000);
      stage.cut('n1', 'n2');
      resetVotes(stage, 'n1', standbys);
      stage.run(20);
      stage.host('n2').resumeWorker();
      writesOn(stage, ['n1', 'n2'], 25_000);
    },
    without: {
      rule: 'no vote is granted under a notice',
      replacements: one('core/lease/lease.js', 'link.underNoticeSince !== null || isTooYoung', 'isTooYoung'),
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 lease_ttl is raised on a master that the candidate cannot see, and its vote is reset under the notice',
    why: 'the notice would expire by the previous lease_ttl',
    setting: { nodes: 2, witnesses: 1, names: '', settings: { leaseTtlMs: 4000 } },
    script(stage) {
      stage.host('n2').stallWorker();
      setLeaseTtl(stage, 'n1', 14_000);
      restartWorker(stage);
      stage.run(20_000);
      fallsSilent(stage);
      stage.host('n2').resumeWorker();
      isResetUnderNotice(stage);
    },
    without: {
      rule: 'a notice lasts until T after the last contact',
      replacements: [...one('core/lease/notice.js', 'Math.max(byLastContact, ', 'Math.max(0, '), ...noTrace],
      shows: /^S1: /,
    },
  },
  {
    name: "I21 a voter's clock jumps forward after the master's last contact, and the vote is reset under the notice",
    why: 'by that clock T is over',
    setting: { nodes: 2, witnesses: 1, names: '', settings: { leaseTtlMs: 14_000 } },
    script(stage) {
      setLeaseTtl(stage, 'n2', 2000);
      stage.run(5000);
      fallsSilent(stage);
      stage.server('w1').clock.jump(60_000);
      isResetUnderNotice(stage);
    },
    without: {
      rule: 'a notice lasts for the lease_ttl of the master, by the clock of its giver',
      replacements: [
        ...one('core/lease/notice.js', 'masterLink(k)?.observation?.leaseTtlMs ?? 0', '0'),
        ...noTrace,
      ],
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 the session with a notice is reset, and the master renews there once more before it is reset too',
    why: 'the notice in the next session is a new notice',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      fallsSilent(stage);
      untilNotice(stage, 'n2', ['w1']);
      stage.run(3500);
      stage.cut('n2', 'w1');
      stage.endSessionOn('w1', 'n2');
      stage.heal('n1', 'w1');
      stage.run(200);
      stage.cut('n1', 'w1');
      resetVotes(stage, 'n1', ['w1']);
      stage.heal('n2', 'w1');
      writesOn(stage, ['n1', 'n2'], 30_000);
    },
    without: {
      ...silenceProves,
      rule: 'a notice ends with its session',
      replacements: one('core/links/links.js', 'link.notice = null;', ''),
    },
  },
  {
    name: 'I21 a master falls silent for good, and the first rounds of the election come too early',
    why: 'releasing the votes must leave the notices in place',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      fallsSilent(stage);
      stage.untilDecision('n2', 'master-ready', 17_000);
    },
    without: {
      rule: 'a notice goes on where a vote is given back',
      replacements: one('core/lease/notice.js', 'else if (link.notice?.to !== to)', 'else'),
      shows: /master-ready/,
    },
  },
];
