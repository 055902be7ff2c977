/** Sync off: between two looks of the next candidate somebody has got a lease, and no session is left to tell of it (I21). */
import { seemsDead, writesOn } from './circumstances.js';
import { one, type Scenario, type Without } from './scenario.js';
import type { Stage } from './stage.js';

/** n1 crashes and is cut off. While n2 waits for its lease it reaches that voter again, just after n2 has looked there. */
function isBackAfterLook(stage: Stage, voter: string): void {
  stage.run(20_000);
  seemsDead(stage, 'n1', ['n2', voter]);
  stage.server('n1').crash('kill -9');
  stage.run(8000);
  const { sessions } = stage.server(voter);
  stage.until(`n2 looks at ${voter}`, () =>
    [...sessions].some(({ owner, idleSince }) => owner === 'n2' && idleSince > stage.now - 1.5),
  );
  stage.run(20);
  stage.heal('n1', voter);
}

/** Its guard ends the server when the lease is over. */
function workerDiesAsPromoted(stage: Stage): void {
  stage.untilDecision('n1', 'promoting', 4000);
  stage.run(5);
  stage.host('n1').killWorker();
}

/** Who wrote a ballot was not at work for that. */
export const ballotIsNoSign = one('core/election/rivals.js', 'seenAt, foughtAt(k, rival)', 'seenAt');

const ballotTellsNothing: Without = {
  rule: 'a new ballot is a sign of life of whoever may have written it',
  replacements: ballotIsNoSign,
  shows: /^S[13]: /,
};

export const betweenLooks: readonly Scenario[] = [
  {
    name: 'I21 the former master is promoted again between two looks at the witness, and its worker dies',
    why: 'only its ballot tells that its worker was there',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      isBackAfterLook(stage, 'w1');
      workerDiesAsPromoted(stage);
      writesOn(stage, ['n1', 'n2'], 30_000, undefined, 100);
    },
    without: ballotTellsNothing,
  },
  {
    name: 'I21 the same between two looks at a node, from which it is cut off again',
    why: 'there the ballot tells whose it is',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    play(stage) {
      isBackAfterLook(stage, 'n3');
      workerDiesAsPromoted(stage);
      stage.run(2);
      seemsDead(stage, 'n1', ['n3']);
      writesOn(stage, ['n1', 'n2'], 30_000, undefined, 100);
    },
    without: ballotTellsNothing,
  },
  {
    name: 'I21 the former master has a new epoch between two looks at its voter, its worker dies, and it is cut off again',
    why: 'only the row of that epoch tells that its worker was there',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    play(stage) {
      isBackAfterLook(stage, 'n3');
      stage.untilDecision('n1', 'master-ready', 4000);
      stage.host('n1').killWorker();
      stage.run(2);
      seemsDead(stage, 'n1', ['n3']);
      writesOn(stage, ['n1', 'n2'], 30_000, undefined, 100);
    },
    without: {
      rule: 'the row of a newer epoch is a sign of life of its master',
      replacements: one('core/lease-trace.js', 'k.seenByPeerAt = k.now;', ';'),
      shows: /^S[13]: /,
    },
  },
];
