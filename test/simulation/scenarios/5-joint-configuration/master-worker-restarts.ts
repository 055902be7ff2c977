/**
 * The worker of a healthy master restarts, and its host is lost a moment later. The claim in between must
 * leave a usable R (I15, I25).
 */
import { holdNames } from '../../../../src/core/model/types.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe, restartWorker, writesOn } from '../steps/cluster.js';

/** Adds up to `ms` of latency in each direction. */
function farAway(stage: Stage, name: string, ms: number): void {
  const { network, hosts } = stage.cluster;
  const { machine } = stage.server(name);
  for (const { server } of hosts) {
    if (server.machine === machine) continue;
    network.setSlow(server.machine, machine, ms);
    network.setSlow(machine, server.machine, ms);
  }
}

export const masterWorkerRestarts: readonly Scenario[] = [
  {
    name: "I26 the master's worker restarts, and its login on one standby takes longer than on the other",
    why: 'a claim with a bare majority needs a new epoch, which holds commits and re-points the standbys',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      farAway(stage, 'n2', 40);
      stage.run(5000);
      const { epoch } = stage.row('n1');
      restartWorker(stage);
      stage.run(5000);
      mustServe(stage, 30_000);
      stage.expect('the epoch stays', stage.row('n1').epoch === epoch);
    },
    without: {
      rule: 'a restarted worker waits for its first logins',
      replacements: one('core/election/voting.js', 'isCommitting && link.failure === null', 'false'),
      shows: /the epoch stays/,
    },
  },
  {
    name: 'I15 the only synchronous standby has a higher latency than the other one',
    why: 'the claim has a majority before it has polled that standby, so commits would go on without it and a failover would block',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      farAway(stage, 'n2', 250);
      stage.run(5000);
      restartWorker(stage);
      writesOn(stage, ['n1'], 600, undefined, 50);
      stage.powerOff('n1');
      mustServe(stage, 90_000);
    },
    without: {
      rule: 'a claim waits for a poll of the members of R that it needs',
      replacements: one(
        'core/election/new-epoch.js',
        'e.sync === null && awaitUnseen',
        'false && awaitUnseen',
      ),
      shows: /^L1: /,
    },
  },
  {
    name: "I15 the master's worker restarts under write load while one standby is down",
    why: 'the remaining standby would have to catch up with a moving position, so the epoch would begin without it',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      farAway(stage, 'n2', 5);
      stage.run(5000);
      stage.powerOff('n3');
      stage.run(1000);
      restartWorker(stage);
      writesOn(stage, ['n1'], 17_600, undefined, 1);
      stage.powerOff('n1');
      stage.boot('n3');
      mustServe(stage, 90_000);
    },
    without: {
      rule: 'what was written after the hold was proven was not acknowledged',
      replacements: one(
        'core/election/new-epoch.js',
        '? heldLsn(k, turn, e) : null',
        '? (own.observation?.received ?? null) : null',
      ),
      shows: /^L1: /,
    },
  },
  {
    name: 'I20 a master claims while the other node is down, and its connection to the witness is reset',
    why: 'the claim gives that node T, and a vote that is lost for milliseconds would end a healthy master',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      stage.run(16_000);
      stage.powerOff('n2');
      stage.run(1000);
      restartWorker(stage);
      stage.run(5000);
      stage.endSessionOn(stage.cluster.witnesses[0]?.name ?? '', 'n1');
      stage.run(30_000);
      stage.expectNotDecided('server-retired', 'n1');
      stage.boot('n2');
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'a claim that holds commits asks for its votes again',
      replacements: one('core/election/promotion.js', "(phase === 'epoch' && e.cause === 'claim')", 'false'),
      shows: /server-retired/,
    },
  },
  {
    name: 'I25 a worker dies between writing the commit hold and the reload, and one walsender reads the hold',
    why: 'every session shows the right names, and the only synchronous standby counts for nothing',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      const server = stage.server('n1');
      server.alterSystem({ autoNames: holdNames });
      // That walsender was late for the previous reload.
      server.senders.find(({ name }) => name === 'n2')?.reload();
      restartWorker(stage);
      stage.untilDecision('n1', 'lease-kept');
      mustServe(stage, 30_000);
    },
    without: {
      rule: 'a master rewrites its standby names if the files may contain a commit hold',
      replacements: one('core/replication/master-sync.js', '!k.namesInDoubt ||', 'true ||'),
      shows: /^L1: /,
    },
  },
];
