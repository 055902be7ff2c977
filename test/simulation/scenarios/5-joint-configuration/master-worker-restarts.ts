/** The worker of a healthy master is restarted, and a moment later its host is lost: what its claim has done to R in between (I15, I25). */
import { holdNames } from '../../../../src/core/model/types.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe, restartWorker, writesOn } from '../steps/cluster.js';

/** Each way takes up to so much longer. */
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
    name: 'I15 the only synchronous standby is further away than the others',
    why: 'a majority of votes is there before the first look at it: commits would go on without it, and then everybody wait for the master',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2)' },
    play(stage) {
      farAway(stage, 'n2', 40);
      stage.run(5000);
      restartWorker(stage);
      writesOn(stage, ['n1'], 200, undefined, 50);
      stage.powerOff('n1');
      mustServe(stage, 90_000);
    },
    without: {
      rule: 'a claim waits for a look at the members of R that it needs',
      replacements: one(
        'core/election/new-epoch.js',
        'e.sync === null && awaitUnseen',
        'false && awaitUnseen',
      ),
      shows: /^L1: /,
    },
  },
  {
    name: 'I15 another standby is down, and clients write all the while',
    why: 'the standby that is left would have to catch up with a position that moves on, and the epoch begin without it',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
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
        '? (own.obs?.received ?? null) : null',
      ),
      shows: /^L1: /,
    },
  },
  {
    name: 'I20 the other node is restarted, and a moment later a connection to the witness is reset',
    why: 'the claim gives that node T, and a vote that is lost for milliseconds would end a healthy master',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    play(stage) {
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
      replacements: one(
        'core/election/promotion.js',
        "(e.phase === 'epoch' && e.cause === 'claim')",
        'false',
      ),
      shows: /server-retired/,
    },
  },
  {
    name: 'I25 a worker dies between writing the hold and the reload, and one walsender reads it',
    why: 'every session shows the right names, and the only synchronous standby counts for nothing',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2)' },
    play(stage) {
      const server = stage.server('n1');
      server.alterSystem({ autoNames: holdNames });
      // It was late for the reload before.
      server.senders.find(({ name }) => name === 'n2')?.reload();
      restartWorker(stage);
      stage.untilDecision('n1', 'lease-kept');
      mustServe(stage, 30_000);
    },
    without: {
      rule: 'a master writes its names, whatever shows, where a hold may have been written last',
      replacements: one('core/replication/master-sync.js', ' && !k.namesInDoubt', ''),
      shows: /^L1: /,
    },
  },
];
