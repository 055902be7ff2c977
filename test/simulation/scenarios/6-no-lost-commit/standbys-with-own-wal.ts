/** A standby that people once start without standby.signal: it writes WAL of its own on the timeline of its master (I13, I17). */
import { fileBytes } from '../../model/replication.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';

const names = 'ANY 1 (n1, n2, n3)';

/** They see their mistake, stop it, which with archive_mode begins a new file, and put the signal back. Its worker is away all the while. */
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
    name: 'I17 a standby was started without standby.signal once, and the master lives',
    why: 'it has the timeline and the promotion of the master, and can never follow it',
    setting: { nodes: 3, names },
    play(stage) {
      startedAsMasterOnce(stage);
      stage.host('n2').startWorker();
      stage.untilDecision('n2', 'rejoined');
    },
    without: {
      rule: 'a log that is longer and lacks a row is of another history',
      replacements: one('core/history/ranking.js', ' || hasOwnWal(obs, target)', ''),
      shows: /^(L1|S5): /,
    },
  },
  {
    name: 'I13 a standby was started without standby.signal once, and the master dies',
    why: 'it looks ahead, and what is streamed from it is written over the acknowledged commits',
    setting: { nodes: 3, names },
    play(stage) {
      startedAsMasterOnce(stage);
      stage.powerOff('n1');
      stage.untilDecision('n3', 'promoted');
    },
    without: {
      rule: 'nobody catches up with a log that is longer and lacks a row',
      replacements: one('core/history/own-wal.js', 'if (!obs.inRecovery ||', 'if (true ||'),
      shows: /^S[25]: /,
    },
  },
  {
    name: 'I13 a standby that was started without standby.signal once is the only one that may lead',
    why: 'nobody is ahead of it, and every member of R would stream from it',
    setting: { nodes: 3, names, neverMaster: ['n3'] },
    play(stage) {
      startedAsMasterOnce(stage);
      stage.powerOff('n1');
      stage.host('n2').startWorker();
      stage.untilDecision('n2', 'peer-ahead');
      stage.neverMaster(['n2'], 30_000);
    },
    without: {
      rule: 'a candidate that is longer and lacks a row points nobody at itself',
      replacements: one('core/election/stopping.js', 'hasOwnWal(ours, obs)', 'false'),
      shows: /^S[25]: /,
    },
  },
];
