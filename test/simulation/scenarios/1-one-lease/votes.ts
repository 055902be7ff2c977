/**
 * Votes and the lease: when a vote may be given (A10), when it is released (B3, B6), and which worker may
 * still believe in one (A11, A12).
 */

import { restartAfterBackendCrash } from '../../model/shutdown.js';
import { one, type Scenario } from '../scenario.js';
import { acceptsNoSessions, expectDead, leaveSession, resetVotes, seemsDead } from '../steps/cluster.js';
import { killWorkerAndGuard, withoutGuard } from '../steps/guards.js';
import { noWait, sightsAlone } from '../steps/removed-lease-waits.js';
import { stopsStreaming } from '../steps/streams.js';

export const votes: readonly Scenario[] = [
  {
    name: 'B6 the candidate loses its local session after pg_promote was sent',
    why: 'its server may become writable at any moment, so it must be fenced before another node is elected',
    setting: { nodes: 5, names: '' },
    script(stage) {
      stage.writeAll();
      stage.powerOff('n1');
      stage.server('n2').diesAfterMs = 2000;
      // The session ends before the epoch is written. What the worker sends next arrives before the cut.
      stage.at('n2', 'promoted', () => {
        stage.endSessionOn('n2', 'n2');
        stage.cluster.world.after(5, () => stage.isolate('n2'));
      });
      stage.untilDecision('n2', 'promoted');
      for (const name of ['n3', 'n4', 'n5'])
        stage.at(name, 'votes-held', () => stage.expect('n2 is dead', !stage.server('n2').writable));
      stage.untilDecision('n2', 'server-retired');
      stage.heal('n2');
      stage.untilAnyMaster(['n1', 'n2', 'n3', 'n4', 'n5']);
      stage.run(5000);
    },
    without: {
      rule: 'a candidate that may be writable keeps its votes until its server is dead',
      replacements: one('core/election/election.js', 'if (!mayBeWritable)', 'if (true)'),
      shows: /^S[13]: |n2 is dead/,
    },
  },
  {
    name: 'B3 the votes of a hung server are released only when all its processes are dead',
    why: 'a hanging server may go on at any moment',
    setting: { nodes: 3, names: '' },
    script(stage) {
      withoutGuard(stage.host('n1'));
      stage.writeAll();
      stage.server('n1').freeze();
      // Stopping the server takes long.
      stage.at('n1', 'server-frozen', () => stage.host('n1').stallWorker());
      stage.untilDecided('n1', 'server-frozen');
      for (const name of ['n2', 'n3'])
        stage.at(name, 'votes-held', () => stage.expect('n1 is dead', !stage.server('n1').writable));
      stage.run(3000);
      // The server wakes up cut off from the other nodes.
      stage.cut('n1', ['n2', 'n3']);
      stage.server('n1').thaw();
      stage.run(500);
      stage.host('n1').resumeWorker();
      stage.untilAnyMaster(['n1', 'n2', 'n3'], 40_000);
    },
    without: {
      rule: 'votes are given back after the end of the server, not before',
      replacements: one(
        'core/own-server/own-server.js',
        "turn.effects.push({ kind: 'retire-server', names: fencedNames(k), diverged });\n}\n/** The server answers again",
        "turn.effects.push({ kind: 'retire-server', names: fencedNames(k), diverged });\n    releaseVotes(k, turn);\n}\n/** The server answers again",
      ),
      shows: /n1 is dead/,
    },
  },
  {
    name: 'A10 a voter restarts and forgets the lock while its holder still counts on it',
    why: 'the holder believes in the vote until lease_ttl after its last renewal',
    setting: { nodes: 3, names: '' },
    script(stage) {
      // n2 lost n1 long ago. n3 does not see it either, because n1 is full and nothing streams. The worker of
      // n1 still renews on n3.
      stopsStreaming(stage, 'n3');
      stage.cut('n1', 'n2');
      stage.server('n1').connectionsFull = true;
      stage.untilDecision('n2', 'votes-refused');
      stage.cut('n1', 'n3');
      restartAfterBackendCrash(stage.server('n3'));
      stage.server('n1').connectionsFull = false;
      stage.writeAll();
      for (const name of ['n2', 'n3'])
        stage.at(name, 'votes-held', () => stage.expect('n1 is dead', !stage.server('n1').writable));
      stage.untilAnyMaster(['n2', 'n3']);
      stage.run(2000);
    },
    without: {
      rule: 'a voter younger than lease_ttl gives its vote to nobody',
      replacements: one(
        'core/lease/lease.js',
        'if (birthAgeMs >= k.settings.leaseTtlMs)',
        'if (birthAgeMs >= 0)',
      ),
      shows: /^S1: |n1 is dead/,
    },
  },
  {
    name: 'A10 a node restarts, and its own worker stands for election',
    why: 'another worker held its vote, and only the session that ended knew that',
    setting: { nodes: 3, names: '', neverMaster: ['n2'] },
    script(stage) {
      stopsStreaming(stage, 'n3');
      stage.writeAll();
      stage.cut('n1', 'n2');
      acceptsNoSessions(stage, 'n1');
      stage.untilDecision('n3', 'votes-refused');
      stage.cut('n1', 'n3');
      restartAfterBackendCrash(stage.server('n3'));
      stage.at('n3', 'votes-held', () => stage.expect('n1 is dead', !stage.server('n1').writable));
      stage.untilMaster('n3');
      stage.run(2000);
    },
  },
  {
    name: "A11 the master's worker is killed, and a partition follows",
    why: 'its votes are free at once, and nothing on that host stops the server',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      killWorkerAndGuard(stage.host('n1'));
      stage.cut(['n1', 'n3'], ['n2', 'n4', 'n5']);
      stage.neverMaster(['n2', 'n4', 'n5'], 30_000);
      stage.untilBlockedOn('n2', 'n3');
      const commit = stage.writeThrough('n1');
      stage.expectOn(commit, ['n1', 'n3']);
      stage.heal(['n1', 'n3'], ['n2', 'n4', 'n5']);
    },
    without: {
      rule: '|R| - k + 1 members of R must be re-pointed',
      replacements: one(
        'core/history/ranking.js',
        'registry.syncMembers.length - registry.syncNeeded + 1',
        'registry.syncMembers.length - registry.syncNeeded',
      ),
      shows: /^S[12]: |becomes master/,
    },
  },
  {
    name: "A11 sync off: the master's worker is killed and the master is cut off, but its guard runs",
    why: 'only the end of the server keeps it from acknowledging beside the next master',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      stage.host('n1').killWorker();
      stage.isolate('n1');
      for (const name of ['n2', 'n3'])
        stage.at(name, 'votes-held', () => stage.expect('n1 is dead', !stage.server('n1').writable));
      stage.untilAnyMaster(['n2', 'n3']);
      stage.run(2000);
    },
    without: {
      rule: 'a guard outside the worker ends the server when the lease is over',
      replacements: one(
        'core/guard-deadline.js',
        'return endAt(Math.min(leaseUntil(k) + graceMs, silentUntil), true);\n        case',
        "return { kind: 'stand-down' };\n        case",
      ),
      shows: /^S1: |n1 is dead/,
    },
  },
  {
    name: "A12 the voters end a master's sessions before lease_ttl, and the master does not notice",
    why: 'a short tcp_user_timeout frees the votes while their holder counts them from the last answer',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      stage.run(5000);
      // Packets from n1 are lost, and a firewall refuses connections to n1. That is the evidence of a crash.
      seemsDead(stage, 'n1', ['n2', 'n3']);
      expectDead(stage, 'n1', 'promoting');
      stage.untilAnyMaster(['n2', 'n3']);
      stage.expectDecided('master-crashed', 'n2');
      stage.expectDecided('election-aborted', 'n2');
    },
    without: {
      rule: 'with sync off an election waits for T unless the master certainly knows that it lost its votes',
      replacements: noWait,
      shows: /^S1: |n1 is dead/,
    },
  },
  {
    name: "A12 a master's sessions are ended early, and the candidate has not reached that master for long",
    why: 'the others streamed from it until now, and it had renewed its votes on them',
    setting: { nodes: 5, names: '' },
    script(stage) {
      const others = ['n3', 'n4', 'n5'];
      stage.writeAll();
      stage.cut('n1', 'n2');
      stage.run(10_000);
      seemsDead(stage, 'n1', others);
      expectDead(stage, 'n1', 'promoting');
      stage.untilAnyMaster(['n2', ...others]);
    },
    without: {
      rule: 'a WAL receiver that was seen to hear the master counts as a sign of life also when it is gone',
      replacements: [
        ...one(
          'core/detection/suspicion.js',
          'k.seenByPeerAt = Math.max(k.seenByPeerAt, masterHeardAt(k, arrived));',
          '',
        ),
        // The trace of its votes alone would make the candidate wait, and so would a notice.
        ...sightsAlone,
      ],
      shows: /^S1: |n1 is dead/,
    },
  },
  {
    name: "A11 sync off: the master's server hangs, and its worker is then killed",
    why: 'the lease was renewed meanwhile, and others count T from when they last saw the server',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      stage.server('n1').freeze();
      stage.run(7000);
      stage.host('n1').killWorker();
      for (const name of ['n2', 'n3'])
        stage.at(name, 'promoting', () => stage.expect('n1 is dead', !stage.server('n1').writable));
      stage.untilAnyMaster(['n2', 'n3']);
    },
    without: {
      rule: "the guard's deadline is also less than T after the server's last answer",
      replacements: [
        ...one(
          'core/guard-deadline.js',
          'const silentUntil = ownLink(k).lastAlive + silenceTimeoutMs(k);',
          'const silentUntil = Infinity;',
        ),
        // The trace of its votes must go too, or the candidates would still wait.
        ...sightsAlone,
      ],
      shows: /^S1: |n1 is dead/,
    },
  },
  {
    name: "A12 a master's sessions are ended early, and an abandoned session of its worker remains on every voter",
    why: 'that session was abandoned behind a cut long ago, so its lack of a lock proves nothing',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const voters = ['n2', 'n3'];
      for (const voter of voters) leaveSession(stage, voter, 'n1');
      stage.run(20_000);
      stage.writeAll();
      stage.cut('n1', voters);
      stage.setPaths(voters, ['n1'], 'reject');
      for (const voter of voters) {
        for (const session of [...stage.server(voter).sessions])
          if (session.owner === 'n1' && session.locked)
            stage.server(voter).endSession(session, 'cut', 'reset');
        stage.resetStream(voter);
        stage.at(voter, 'promoting', () => stage.expect('n1 is dead', !stage.server('n1').writable));
      }
      stage.untilAnyMaster(voters);
    },
  },
  {
    name: "A12 a candidate's votes are reset as it is promoted, and the former master comes back",
    why: 'with sync off the candidate acknowledges at once, and only its ballot shows its election',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      stage.at('n2', 'promoting', () => {
        stage.isolate('n2');
        resetVotes(stage, 'n2', ['n3']);
      });
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n2', 'promoted');
      for (const name of ['n1', 'n3'])
        stage.at(name, 'promoting', () => stage.expect('n2 is dead', !stage.server('n2').writable));
      stage.untilAnyMaster(['n1', 'n3']);
      stage.expectDecided('election-rivals');
    },
    without: {
      rule: 'with sync off, the lease of every node that stood for an epoch is waited for',
      replacements: one('core/election/repoint.js', 'e.epoch === 0 && awaitRivals(k, turn, e)', 'false'),
      shows: /^S[13]: |n2 is dead/,
    },
  },
];
