/** All hosts go down, and the master comes back with the data of an earlier backup (I31). */
import { fileBytes } from '../../model/replication.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { restartWorker } from '../steps/cluster.js';
import type { Commit } from '../steps/streams.js';

const setting = { nodes: 3, names: 'ANY 1 (n1, n2, n3)' };
/** Without the gate, a WAL receiver may connect before the standby's worker has compared the two servers. */
const withGate = { ...setting, gate: true } as const;

/** Returns an acknowledged commit that the backup lacks. The standbys and their workers run afterwards. */
function restoreMaster(stage: Stage, writes = 100): Commit {
  const { server } = stage.host('n1');
  const backup = server.end;
  server.append(5000);
  const commit = stage.writeThrough('n1');
  stage.run(100);
  stage.powerOff('n1', 'n2', 'n3');
  server.branch = stage.cluster.newBranch(server.branch.tli, server.branch, backup, 'n1');
  server.end = backup;
  server.append(writes);
  stage.bootServerFirst('n2');
  stage.bootServerFirst('n3');
  stage.run(1000);
  return commit;
}

/** The restored server runs and is ahead of its standbys. No worker runs. */
function restoreUnseen(stage: Stage): Commit {
  const commit = restoreMaster(stage, 50_000);
  for (const name of ['n2', 'n3']) stage.host(name).killWorker();
  stage.server('n1').recovery.lacksSlots = true;
  stage.host('n1').powerOn();
  stage.server('n1').start();
  stage.run(20_000);
  return commit;
}

export const restoredMasters: readonly Scenario[] = [
  {
    name: 'I31 the master is restored from a backup and claims to be master',
    why: 'it gets every vote and sees no newer epoch',
    setting,
    script(stage) {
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
    setting: withGate,
    script(stage) {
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
  {
    name: 'I31 a restored master writes past its standbys before its worker starts',
    why: 'neither the positions nor the WAL that it has left show that it lacks WAL of the standbys',
    setting: withGate,
    script(stage) {
      const commit = restoreMaster(stage);
      stage.host('n1').powerOn();
      stage.server('n1').start();
      for (const name of ['n2', 'n3']) stage.untilDecided(name, 'master-behind-seen');
      stage.run(500);
      stage.server('n1').append(50_000);
      stage.server('n1').recovery.walFrom = stage.server('n1').end;
      stage.run(45_000);
      stage.host('n1').startWorker();
      stage.expect('the master has the commit', stage.has(stage.untilAnyMaster(['n1', 'n2', 'n3']), commit));
      stage.untilDecided('n1', 'rejoined');
    },
    without: {
      rule: 'a standby that was ahead of its master leaves a mark',
      replacements: one('core/roles/restored-master.js', 'wasAheadOf(observation, ours)', 'false'),
      shows: /the master has the commit|is master|^S\d/,
    },
  },
  {
    name: 'I31 a restored master writes past its standbys before any worker sees it',
    why: 'only the WAL itself shows that it lacks their commits',
    setting,
    script(stage) {
      const commit = restoreUnseen(stage);
      stage.host('n1').startWorker();
      stage.untilDecided('n1', 'master-behind');
      stage.expectNotDecided('lease-kept');
      stage.server('n1').recovery.lacksSlots = false;
      for (const name of ['n2', 'n3']) stage.host(name).startWorker();
      stage.expect('the master has the commit', stage.has(stage.untilAnyMaster(['n1', 'n2', 'n3']), commit));
      stage.untilDecided('n1', 'rejoined');
    },
    without: {
      rule: 'a master whose WAL differs from that of all its standbys fences itself',
      replacements: one('core/roles/restored-master.js', ' ?? passedStandby(k, turn, nodes, ours)', ''),
      shows: /master-behind|^S\d/,
    },
  },
  {
    name: 'I31 a standby sees a restored master that has written past it',
    why: 'its next attempt to stream would overwrite its WAL',
    setting,
    script(stage) {
      const commit = restoreUnseen(stage);
      for (const name of ['n2', 'n3']) stage.host(name).startWorker();
      for (const name of ['n2', 'n3']) stage.untilDecided(name, 'wal-differs');
      stage.run(1000);
      stage.server('n1').recovery.lacksSlots = false;
      stage.run(20_000);
      stage.host('n1').startWorker();
      stage.expect('the master has the commit', stage.has(stage.untilAnyMaster(['n1', 'n2', 'n3']), commit));
      stage.untilDecided('n1', 'rejoined');
    },
    without: {
      rule: 'a standby leaves a master that lacks its WAL',
      replacements: one('core/roles/restored-master.js', 'hasOtherWal(own, master.observation)', 'false'),
      shows: /^S\d/,
    },
  },
  {
    name: 'I31 the master is restored as a standby, and the only node with the last commit is away',
    why: 'the former master would stand in for that member of R',
    setting,
    script(stage) {
      const { server } = stage.host('n1');
      const backup = server.end;
      stage.writeThrough('n1');
      stage.run(100);
      stage.stallStream('n2');
      const commit = stage.writeThrough('n1');
      stage.powerOff('n1', 'n2', 'n3');
      server.end = backup;
      server.standbySignal = true;
      stage.bootServerFirst('n1');
      stage.bootServerFirst('n2');
      stage.neverMaster(['n1', 'n2'], 60_000);
      stage.bootServerFirst('n3');
      stage.expect('the master has the commit', stage.has(stage.untilAnyMaster(['n1', 'n2', 'n3']), commit));
    },
    without: {
      rule: 'a former master that was seen to lack its own WAL stands in for nobody',
      replacements: one('core/step.js', 'trackLostWal(k);', ''),
      shows: /^S2|becomes master/,
    },
  },
  {
    name: "I31 sync off: a standby has WAL of its own, and the master's worker restarts",
    why: 'that standby is ahead on the same timeline, with the same cluster state',
    setting: { nodes: 3, names: '' },
    script(stage) {
      const host = stage.host('n3');
      const { server } = host;
      host.killWorker();
      server.stop(() => undefined);
      stage.until('n3 is down', () => server.life === 'down');
      server.branch = stage.cluster.newBranch(server.branch.tli, server.branch, server.end, 'n3');
      server.append(2 * fileBytes);
      server.recovery.hasOwnWal = true;
      server.start();
      host.startWorker();
      stage.run(20_000);
      restartWorker(stage);
      stage.run(20_000);
      stage.expectNotDecided('master-behind');
      // A newer cluster state shows n3 to be of another history, so it is copied.
      stage.configureStandbyNames('ANY 1 (n1, n2)');
      stage.untilDecided('n3', 'rejoined');
    },
    without: {
      rule: 'a standby that commits do not wait for is not believed against another one',
      replacements: one('core/roles/restored-master.js', ' && isBelieved(k, link, ours)', ''),
      shows: /master-behind|^S\d/,
    },
  },
];
