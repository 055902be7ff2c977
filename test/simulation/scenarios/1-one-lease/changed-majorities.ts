/**
 * The old master's lease when the election counts other voters than that lease did, or is forced by an
 * operator (I21).
 */
import { Connection } from '../../model/network.js';
import { acceptsAnyLoss } from '../4-epochs-move-forward/forced-failovers.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { removeNode, resetVotes, writesOn } from '../steps/cluster.js';
import { waitsOnce } from '../steps/removed-lease-waits.js';
import { untilContact } from '../steps/sessions.js';
import { pausesReplay } from '../steps/streams.js';

/** A client takes the vote of `name`. The returned function releases it. */
function keepsVote(stage: Stage, name: string): () => void {
  const server = stage.server(name);
  const connection = new Connection(stage.cluster.network, stage.host(name), server.machine);
  let giveBack = () => {};
  stage.endSessionOn(name, 'n1');
  server.accept(connection, 'client', 'app', (session) => {
    if (typeof session === 'string') return;
    server.locks.set(session.database, session);
    session.locked = true;
    giveBack = () => server.unlock(session);
  });
  return () => giveBack();
}

export const changedMajorities: readonly Scenario[] = [
  {
    name: 'I21 a worker that has hung gives up a lost majority, while the master still believes in its vote',
    why: "the worker's own hang is no silence of the master, and the lease rests on a remaining voter",
    setting: { nodes: 3, names: '' },
    script(stage) {
      acceptsAnyLoss(stage);
      stage.powerOff('n3');
      stage.host('n2').stallWorker();
      stage.run(20_000);
      untilContact(stage, 'n1', 'n2');
      stage.cut('n1', 'n2');
      resetVotes(stage, 'n1', ['n2']);
      stage.server('n2').failoverRequest = true;
      stage.host('n2').resumeWorker();
      writesOn(stage, ['n1', 'n2'], 20_000);
      stage.expectDecided('master-ready', 'n2');
      stage.server('n2').failoverRequest = null;
    },
    without: {
      rule: 'the end of a lease is proved on the voters that are left, too',
      replacements: [
        ...one(
          'core/election/voting.js',
          '= leaseOverAt(k, oldMaster)',
          '= isForced(k) ? 0 : leaseOverAt(k, oldMaster)',
        ),
        // A worker that knows that it has hung gives up no voter for T.
        ...one('core/election/failover-request.js', 'k.awakeSince', 'k.startedAt'),
      ],
      shows: /^S1: /,
    },
  },
  {
    name: 'I21 two voters were removed, and the candidate replays that only after it has waited for the lease',
    why: 'its notices have expired on a majority of the former voters only',
    setting: { nodes: 5, names: '', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      const goOn = ['n2', 'n3', 'n4', 'n5'].map((name) => pausesReplay(stage.server(name)));
      stage.cut('n2', ['n1', 'n3', 'n4', 'n5']);
      removeNode(stage, 'n5');
      removeNode(stage, 'n4');
      stage.until('three voters are left', () => stage.row('n1').voters.length === 3);
      stage.run(1000);
      stage.cut('n1', ['n4', 'n5']);
      resetVotes(stage, 'n1', ['n4', 'n5']);
      stage.heal('n2', ['n4', 'n5']);
      // The notices are given, but no node is elected without the vote of n2.
      const giveBack = keepsVote(stage, 'n2');
      stage.run(30_000);
      untilContact(stage, 'n1', 'n3');
      stage.cut('n1', 'n3');
      resetVotes(stage, 'n1', ['n3']);
      stage.heal('n2', 'n3');
      stage.run(1000);
      stage.at('n2', 'votes-held', () => {
        for (const go of goOn.slice(0, 2)) stage.cluster.world.after(5, go);
      });
      giveBack();
      writesOn(stage, ['n1', 'n2'], 25_000);
      for (const go of goOn.slice(2)) go();
    },
    without: {
      rule: 'the end of a lease is proved again by the cluster state in force',
      replacements: waitsOnce,
      shows: /^S1: /,
    },
  },
  {
    name: "I21 data loss is accepted, the master's worker hangs, and a voter's clock jumps forward",
    why: "with sync on, the master's server keeps running for T, not for lease_ttl",
    setting: { nodes: 3, witnesses: 2, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      acceptsAnyLoss(stage);
      stage.cut('n2', ['n1', 'n3']);
      stage.run(25_000);
      untilContact(stage, 'n1', 'w1');
      stage.cut('n1', 'w2');
      stage.run(20_000);
      stage.server('n2').failoverRequest = true;
      stage.run(5000);
      untilContact(stage, 'n1', 'w1');
      stage.cut('n1', 'w1');
      stage.server('w1').clock.jump(60_000);
      stage.run(4000);
      stage.host('n1').stallWorker();
      writesOn(stage, ['n1', 'n2'], 40_000, () => stage.isMaster('n2'));
      stage.untilMaster('n2');
      writesOn(stage, ['n1', 'n2'], 1000);
      stage.server('n2').failoverRequest = null;
    },
    without: {
      rule: 'with sync in effect a notice lasts for T',
      replacements: one('core/lease/notice.js', 'k.registry?.syncNeeded !== 0', 'false'),
      shows: /^S1: /,
    },
  },
];
