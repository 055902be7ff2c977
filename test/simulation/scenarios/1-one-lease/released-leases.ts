/**
 * Sync off: a candidate waits for the old lease unless it knows that the master has given it up. These cases
 * only look that way (I21).
 */

import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { acceptsNoSessions, expectDead, resetVotes, standsAlone } from '../steps/cluster.js';
import { noProof, rivalsUnawaited, silenceProves } from '../steps/removed-lease-waits.js';
import { pausesReplay, stopsStreaming, takesNoStandby } from '../steps/streams.js';

/** The candidate's session on `name` ends, and the ballot that it sent there is never written. */
function losesItsBallot(stage: Stage, name: string, candidate: string, andThen: () => void): void {
  const server = stage.server(name);
  const alterSystem = server.alterSystem.bind(server);
  server.alterSystem = (change) => {
    if (change.primaryConninfo === undefined) return alterSystem(change);
    server.alterSystem = alterSystem;
    stage.cluster.world.after(0, () => {
      andThen();
      resetVotes(stage, candidate, [name]);
    });
  };
}

export const releasedLeases: readonly Scenario[] = [
  {
    name: 'I21 the votes of a master are reset, and stopping its server takes long',
    why: 'its worker is back on the voters at once, without the locks, and its server still acknowledges',
    setting: { nodes: 3, names: '' },
    script(stage) {
      for (const name of ['n2', 'n3']) stopsStreaming(stage, name);
      stage.writeAll();
      stage.run(1000);
      acceptsNoSessions(stage, 'n1');
      stage.untilDecision('n2', 'votes-refused');
      stage.server('n1').diesAfterMs = 3000;
      for (const voter of ['n2', 'n3']) stage.endSessionOn(voter, 'n1');
      expectDead(stage, 'n1', 'promoting');
      stage.untilAnyMaster(['n1', 'n2', 'n3']);
      stage.run(2000);
    },
    without: {
      rule: 'a worker resigns when its server is dead, not while it is stopping it',
      replacements: one('core/resignation.js', 'role.wasMaster ? false :', 'role.wasMaster ? true :'),
      shows: /^S[13]: |n1 is dead/,
    },
  },
  {
    name: "I21 the master's worker restarts just as a standby that cannot reach the master stands for election",
    why: 'during its claim the worker has sessions without the locks, and its server acknowledges',
    setting: { nodes: 4, names: '', neverMaster: ['n3', 'n4'] },
    script(stage) {
      const voters = ['n2', 'n3', 'n4'];
      takesNoStandby(stage.server('n1'));
      stage.writeAll();
      stage.run(1000);
      acceptsNoSessions(stage, 'n1');
      stage.untilDecision('n2', 'votes-refused');
      stage.untilDecision('n2', 'master-suspected');
      stage.host('n1').killWorker();
      stage.run(100);
      stage.host('n1').startWorker();
      const isThere = (voter: string) =>
        [...stage.server(voter).sessions].some(({ owner }) => owner === 'n1');
      stage.until('n1 is back on all', () => voters.every(isThere));
      // The worker gets no CPU time before it asks for a vote.
      stage.host('n1').stallWorker();
      stage.cluster.world.after(1500, () => stage.host('n1').resumeWorker());
      expectDead(stage, 'n1', 'promoting');
      stage.run(5000);
    },
  },
  {
    name: 'I21 sync is switched off, and the standbys have received that cluster state but not replayed it',
    why: 'by the replayed cluster state the master needs the standbys, but by the one in force it acknowledges alone',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.writeAll();
      acceptsNoSessions(stage, 'n1');
      stage.run(16_000);
      for (const name of ['n2', 'n3']) stage.server(name).recovery.paused = true;
      stage.configureStandbyNames('');
      stage.untilDecision('n1', 'sync-changed');
      stage.cut('n1', ['n2', 'n3']);
      resetVotes(stage, 'n1', ['n2', 'n3']);
      expectDead(stage, 'n1', 'promoting');
      stage.untilAnyMaster(['n2', 'n3']);
      stage.run(2000);
    },
    without: {
      rule: 'whether a lease is waited for is judged by the cluster state in force, too',
      replacements: one('core/election/repoint.js', ' || awaitLease(k, turn, e)', ''),
      shows: /^S[13]: |n1 is dead/,
    },
  },
  {
    name: 'I21 sync is switched off unknown to most standbys, and the first node elected afterwards is cut off and has its votes reset',
    why: 'by the cluster state in force that node acknowledged at once, and only its ballot shows that',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n4', 'n5'] },
    script(stage) {
      const late = ['n3', 'n4', 'n5'];
      acceptsNoSessions(stage, 'n1');
      acceptsNoSessions(stage, 'n2', ['n1']);
      stage.run(16_000);
      const goOn = late.map((name) => pausesReplay(stage.server(name)));
      stage.configureStandbyNames('');
      stage.untilDecision('n1', 'sync-changed');
      stage.run(6000);
      stage.powerOff('n1');
      standsAlone(stage, 'n2', 'n3');
      stage.at('n2', 'promoting', () => {
        stage.isolate('n2');
        resetVotes(stage, 'n2', late);
        for (const go of goOn) stage.cluster.world.after(1500, go);
      });
      stage.writeAll();
      stage.untilDecision('n2', 'promoted');
      expectDead(stage, 'n2', 'promoting');
      stage.run(20_000);
    },
    without: {
      rule: 'the cluster state in force also decides whether a rival is waited for',
      replacements: one('core/election/repoint.js', 'awaitLateRivals(k, turn, e, registry)', 'false'),
      shows: /^S[13]: |n2 is dead/,
    },
  },
  {
    name: 'I21 a node that has long been unreachable is elected, is cut off, and has its votes reset',
    why: 'its worker could connect out all the time, and held the votes until now',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    script(stage) {
      const others = ['n3', 'n4', 'n5'];
      acceptsNoSessions(stage, 'n2', ['n1']);
      stage.run(16_000);
      stage.at('n2', 'promoting', () => {
        stage.isolate('n2');
        resetVotes(stage, 'n2', others);
      });
      // The only other possible candidate is late.
      stage.server('n3').freeze();
      stage.powerOff('n1');
      stage.writeAll();
      stage.untilDecision('n2', 'promoted');
      stage.server('n3').thaw();
      expectDead(stage, 'n2', 'promoting');
      stage.run(20_000);
    },
    without: rivalsUnawaited,
  },
  {
    name: 'I21 a hung standby wakes up just after the master was cut off',
    why: 'that standby has not seen the master for long, but the other one did until now',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      const { server } = stage.host('n2');
      server.freeze();
      stage.host('n2').stallWorker();
      stage.cut('n1', 'n2');
      stage.run(25_000);
      stage.cut('n1', 'n3');
      stage.setPaths(['n3'], ['n1'], 'reject');
      resetVotes(stage, 'n1', ['n3']);
      // By then n3 shows no trace of the master.
      stage.run(3000);
      server.thaw();
      stage.host('n2').resumeWorker();
      expectDead(stage, 'n1', 'promoting');
      stage.untilAnyMaster(['n2', 'n3']);
    },
    without: silenceProves,
  },
  {
    name: 'I21 the ballots of a candidate are lost in transit, and another candidate stands for the same epoch',
    why: 'the ballots on the voters belong to the rival, which may have been promoted and held the votes until now',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    script(stage) {
      const others = ['n3', 'n4', 'n5'];
      stage.powerOff('n1');
      stage.writeAll();
      for (const name of others) losesItsBallot(stage, name, 'n2', () => stage.isolate('n2'));
      stage.at('n3', 'promoting', () => {
        stage.isolate('n3');
        resetVotes(stage, 'n3', ['n4', 'n5']);
        stage.heal('n2', ['n4', 'n5']);
      });
      stage.untilDecision('n3', 'promoted');
      expectDead(stage, 'n3', 'promoting');
      stage.run(20_000);
    },
    without: {
      rule: "a ballot is the candidate's own only if the voter's answer confirms it",
      replacements: [
        ...one(
          'core/election/repoint-node.js',
          'e.sentTo.pointed.add(voter.name);',
          'e.sentTo.pointed.add(voter.name), (link.foughtFor = e.epoch);',
        ),
        ...noProof,
      ],
      shows: /^S[13]: |n3 is dead/,
    },
  },
  {
    name: "I21 the master's server cannot be started again, and its worker keeps running",
    why: 'that worker is never silent for T, and it lost its votes before it could resign in those sessions',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.server('n1').startFails = true;
      stage.host('n1').stallWorker();
      stage.until('the server of n1 is ended', () => stage.server('n1').life === 'down');
      stage.host('n1').resumeWorker();
      stage.untilAnyMaster(['n2', 'n3'], 150_000);
    },
    without: {
      rule: 'a worker resigns in new sessions too',
      replacements: one('core/step.js', 'updateVoterSignals(k, turn);', ''),
      shows: /is master/,
    },
  },
];
