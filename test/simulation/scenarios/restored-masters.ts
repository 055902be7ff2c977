/** All hosts go down, and the master comes back with the data of an earlier backup (I31). */
import { one, type Scenario } from './scenario.js';
import type { Stage } from './stage.js';
import type { Commit } from './streams.js';

const setting = { nodes: 3, names: 'ANY 1 (n1, n2, n3)' };

/** Returns an acknowledged commit that the backup lacks. The standbys and their workers run afterwards. */
function restoreMaster(stage: Stage): Commit {
  const { server } = stage.host('n1');
  const backup = server.end;
  server.append(5000);
  const commit = stage.writeThrough('n1');
  stage.run(100);
  stage.powerOff('n1', 'n2', 'n3');
  server.branch = stage.cluster.newBranch(server.branch.tli, server.branch, backup, 'n1');
  server.end = backup;
  server.append(100);
  stage.bootServerFirst('n2');
  stage.bootServerFirst('n3');
  stage.run(1000);
  return commit;
}

export const restoredMasters: readonly Scenario[] = [
  {
    name: 'I31 the master is restored from a backup and claims its place',
    why: 'it gets every vote and sees no newer epoch',
    setting,
    play(stage) {
      const commit = restoreMaster(stage);
      stage.bootServerFirst('n1');
      const next = stage.untilAnyMaster(['n1', 'n2', 'n3']);
      stage.expect('the master has the commit', stage.has(next, commit));
      stage.untilDecided('n1', 'rejoined');
    },
    without: {
      rule: 'a master that is behind a standby on its own timeline fences itself',
      replacements: one('core/step.js', 'fenceIfRestored(k, turn);', ''),
      shows: /the master has the commit|is master|^S\d/,
    },
  },
  {
    name: 'I31 the master is restored from a backup and runs without its worker',
    why: 'the standbys still point at it, and PostgreSQL would stream its new WAL over theirs',
    setting,
    play(stage) {
      restoreMaster(stage);
      stage.host('n1').powerOn();
      stage.server('n1').start();
      for (const name of ['n2', 'n3']) stage.untilDecided(name, 'master-behind-seen');
      stage.host('n1').startWorker();
      stage.untilAnyMaster(['n2', 'n3']);
    },
    without: {
      rule: 'a standby that is ahead of its master stops streaming from it',
      replacements: one('core/roles/standby.js', 'avoidRestoredMaster(k, turn, role, master)', 'false'),
      shows: /decides master-behind-seen|^S\d/,
    },
  },
];
