/**
 * An operator once starts a standby without standby.signal, so it writes WAL of its own on its master's
 * timeline (I13, I17).
 */
import { fileBytes } from '../../model/replication.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';

const names = 'ANY 1 (n1, n2, n3)';

/**
 * The operator notices the mistake, stops the server and puts the signal back. With archive_mode, the stop
 * begins a new WAL file. The worker is away all the time.
 */
function startedAsMasterOnce(stage: Stage): void {
  const host = stage.host('n2');
  const { server } = host;
  host.killWorker();
  server.stop(() => undefined);
  stage.until('n2 is down', () => server.life === 'down');
  server.branch = stage.cluster.newBranch(server.branch.tli, server.branch, server.end, 'n2');
  server.append(2 * fileBytes);
  server.recovery.hasOwnWal = true;
  server.start();
  stage.until('n2 has left R', () => !stage.row('n3').syncMembers.includes('n2'));
  stage.run(1000);
  stage.writeThrough('n1');
}

export const standbysWithOwnWal: readonly Scenario[] = [
  {
    name: 'I17 a standby was once started without standby.signal, and the master keeps running',
    why: 'it has the timeline and the promotion of the master, and can never follow it',
    setting: { nodes: 3, names },
    script(stage) {
      startedAsMasterOnce(stage);
      stage.host('n2').startWorker();
      stage.untilDecision('n2', 'rejoined');
    },
    without: {
      rule: 'a longer log that lacks a cluster state is of another history',
      replacements: one('core/history/ranking.js', ' || hasOwnWal(observation, target)', ''),
      shows: /^(L1|S5): /,
    },
  },
  {
    name: 'I13 a standby was once started without standby.signal, and the master dies',
    why: 'it seems to be ahead, and its WAL would overwrite acknowledged commits',
    setting: { nodes: 3, names },
    script(stage) {
      startedAsMasterOnce(stage);
      stage.powerOff('n1');
      stage.untilDecision('n3', 'promoted');
    },
    without: {
      rule: 'nobody catches up with a log that is longer and lacks a cluster state',
      replacements: one('core/history/own-wal.js', 'if (!observation.inRecovery ||', 'if (true ||'),
      shows: /^S[25]: /,
    },
  },
  {
    name: 'I13 a standby that was once started without standby.signal is the only node that may lead',
    why: 'nobody is ahead of it, and every member of R would stream from it',
    setting: { nodes: 3, names, neverMaster: ['n3'] },
    script(stage) {
      startedAsMasterOnce(stage);
      stage.powerOff('n1');
      stage.host('n2').startWorker();
      stage.untilDecision('n2', 'peer-ahead');
      stage.neverMaster(['n2'], 30_000);
    },
    without: {
      rule: 'a candidate with a longer log that lacks a cluster state re-points no node',
      replacements: one('core/election/stopping.js', 'hasOwnWal(ours, observation)', 'false'),
      shows: /^S[25]: /,
    },
  },
];
