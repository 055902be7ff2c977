/**
 * Sync off: a session without the lock does not prove that its worker gave up the vote. The worker may have
 * lost that session, or taken the vote again (I21).
 */
import type { ReasonCode } from '../../../../src/core/model/reasons.js';
import type { Cluster } from '../../model/cluster.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { acceptsNoSessions, crashesForGood, leaveSession, writesOn } from '../steps/cluster.js';
import { remembersLetGo, rivalsUnawaited } from '../steps/removed-lease-waits.js';
import { takesNoStandby } from '../steps/streams.js';

const others = ['n3', 'n4', 'n5'];

export function keepsLeftSessions({ hosts }: Cluster): void {
  for (const host of hosts) host.mistakes.add('left-sessions-stay');
}

/**
 * n1 is lost. For a moment n2's packets are answered by resets that the voters do not see. n2 reconnects and
 * is elected.
 */
function electedOnNewSessions(stage: Stage, until: ReasonCode): void {
  stage.at('n2', 'election-first', () => {
    stage.setPaths(['n2'], others, 'reject');
    stage.host('n3').stallWorker();
    stage.cluster.world.after(5, () => stage.setPaths(['n2'], others, 'up'));
  });
  stage.run(16_000);
  stage.server('n1').startFails = true;
  stage.server('n1').crash('kill -9');
  stage.untilDecision('n2', until);
}

/** Ends only the session that holds the lock. */
export function endHolder(stage: Stage, voter: string): void {
  const server = stage.server(voter);
  for (const session of [...server.locks.values()]) server.endSession(session, 'cut', 'ended by the voter');
}

/** The voters end the active sessions of n2 and find it dead. n2 gets no reset. */
function losesItsVotes(stage: Stage): void {
  stage.cut('n2', ['n1', ...others]);
  stage.setPaths(others, ['n2'], 'reject');
  for (const name of others) {
    endHolder(stage, name);
    stage.resetStream(name);
  }
}

function holderOf(stage: Stage, voter: string) {
  return [...stage.server(voter).locks.values()][0]?.owner;
}

/**
 * n1 accepts no connections, but its worker connects out. It releases the votes of n2 and n3 for 5 s, and
 * then those of the others. `act` starts `beforeMs` before n1 takes the first votes back. The worker of n2
 * hangs until then, so its next round starts when `act` resumes it.
 */
function whileVotesAreLeftInTurn(stage: Stage, beforeMs: number, act: () => void): void {
  const server = stage.server('n1');
  stage.writeAll();
  acceptsNoSessions(stage, 'n1');
  stage.run(19_700);
  const takesStandbys = takesNoStandby(server);
  try {
    stage.until('n1 leaves n3 its vote', () => holderOf(stage, 'n3') !== 'n1');
    const takenBackAt = stage.now + 5000;
    stage.run(1500);
    stage.untilDecision('n2', 'master-suspected');
    stage.run(50);
    stage.host('n2').stallWorker();
    stage.run(Math.max(0, takenBackAt - beforeMs - stage.now));
    act();
    writesOn(stage, ['n1', 'n2'], 20_000);
  } finally {
    takesStandbys();
    Reflect.deleteProperty(server, 'accept');
  }
}

export const abandonedSessions: readonly Scenario[] = [
  {
    name: 'I21 a candidate loses its sessions, is promoted through new ones, and the voters reset those',
    why: 'the abandoned sessions are old, hold no lock, and were used a moment ago',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    script(stage) {
      stage.at('n2', 'promoting', () => {
        losesItsVotes(stage);
        stage.host('n3').resumeWorker();
      });
      electedOnNewSessions(stage, 'promoted');
      writesOn(stage, ['n2', 'n3'], 30_000);
      stage.server('n1').startFails = false;
    },
  },
  {
    name: 'I21 a candidate loses its sessions, becomes master through new ones, and the voters then reset those',
    why: 'the node is no rival any more, and passes for a master that has released its votes',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    script(stage) {
      stage.at('n2', 'promoting', () => stage.host('n3').resumeWorker());
      electedOnNewSessions(stage, 'master-ready');
      writesOn(stage, ['n2'], 400);
      stage.setPaths(['n3'], ['n2'], 'reject');
      stage.endSessionOn('n2', 'n3');
      stage.run(1);
      losesItsVotes(stage);
      writesOn(stage, ['n2', 'n3'], 30_000);
      stage.server('n1').startFails = false;
    },
  },
  {
    name: "I21 a master retakes a stray standby's vote in a new session, releases other votes, and the new session is reset",
    why: 'the abandoned session on that standby is old, holds no lock, and was used a moment ago',
    setting: { nodes: 5, names: '', neverMaster: ['n3', 'n4', 'n5'] },
    script: (stage) =>
      whileVotesAreLeftInTurn(stage, 20, () => {
        stage.setPaths(['n1'], ['n2', 'n3'], 'reject');
        stage.run(25);
        stage.setPaths(['n1'], ['n2', 'n3'], 'up');
        stage.until(
          'n1 leaves n4 and n5',
          () => ['n4', 'n5'].every((name) => holderOf(stage, name) !== 'n1'),
          2000,
        );
        stage.run(10);
        stage.cut('n1', ['n2', ...others]);
        for (const name of ['n2', 'n3']) endHolder(stage, name);
        stage.host('n2').resumeWorker();
      }),
  },
  {
    name: 'I21 a master releases the votes of stray standbys in turn, and regains one that the candidate took and lost',
    why: 'the master has released a majority of the votes, but never all at once, so its lease had no gap',
    setting: { nodes: 5, names: '', neverMaster: ['n3', 'n4', 'n5'] },
    script: (stage) =>
      whileVotesAreLeftInTurn(stage, 200, () => {
        stage.host('n2').resumeWorker();
        stage.until('n2 has the vote of n3', () => holderOf(stage, 'n3') === 'n2', 200);
        stage.run(20);
        stage.cut('n2', 'n3');
        stage.endSessionOn('n3', 'n2');
        // The cut falls between two requests for the vote of n5, so that the second one is delayed.
        const isAsking = () =>
          [...stage.server('n5').sessions].some(({ owner, running }) => owner === 'n2' && running);
        stage.until('n5 has refused its vote', () => !isAsking(), 100);
        stage.run(5);
        stage.cut('n2', 'n5');
        stage.untilDecision('n2', 'votes-held', 1000);
        stage.cut('n1', ['n2', 'n4', 'n5']);
        stage.endSessionOn('n5', 'n1');
        stage.heal('n2', 'n5');
      }),
    without: {
      rule: 'a released vote is no resignation, and a vote that the candidate has lost no longer counts',
      replacements: [...one('core/lease/lease.js', 'resigns: k.resigns', 'resigns: true'), ...remembersLetGo],
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 a promoted node whose cluster state reaches nobody renews its votes, and only its abandoned sessions survive a reset',
    why: 'its worker still has a session on each voter, and the last contact that was seen is one renewal too old',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'], settings: { leaseTtlMs: 13_000 } },
    script(stage) {
      const voters = ['n4', 'n5'];
      stage.run(20_000);
      for (const name of voters) leaveSession(stage, name, 'n2');
      crashesForGood(stage, 'n1');
      stage.at('n2', 'promoted', () => {
        stage.cut('n2', 'n3');
        endHolder(stage, 'n3');
        for (const name of voters) if (stage.server(name).recovery.receiver !== null) stage.stallStream(name);
      });
      stage.untilDecision('n2', 'promoted');
      stage.run(1000);
      const since = stage.now;
      const isRenewed = (name: string) =>
        [...stage.server(name).locks.values()].some(({ idleSince }) => idleSince > since);
      stage.until('n2 renews its votes', () => voters.every(isRenewed), 5000);
      stage.run(20);
      stage.isolate('n2');
      stage.host('n2').killWorker();
      for (const name of voters) endHolder(stage, name);
      for (const name of others) stage.resetStream(name);
      writesOn(stage, ['n2', 'n3'], 30_000);
      stage.server('n1').startFails = false;
    },
    without: rivalsUnawaited,
  },
];
