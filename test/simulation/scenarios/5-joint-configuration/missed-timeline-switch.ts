/**
 * A standby restores the old master's last WAL file from an archive and misses the timeline switch. It then
 * confirms WAL that it cannot replay (I10, I15, P40).
 */
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';

/** All servers read an archive. `name` misses the next timeline switch while `steps` runs. */
function withBranchMissed(stage: Stage, name: string, steps: () => void): void {
  for (const { server } of stage.cluster.hosts) server.recovery.readsArchive = true;
  const { recovery } = stage.server(name);
  recovery.missesBranch = true;
  try {
    steps();
  } finally {
    recovery.missesBranch = false;
    stage.resetStream(name);
  }
}

function writeFor(stage: Stage, name: string, seconds: number): void {
  for (let i = 0; i < 2 * seconds; i++) {
    stage.run(500);
    if (stage.server(name).writable) stage.write(name);
  }
}

const without = (rule: string, file: string): Without => ({
  rule,
  replacements: one(file, 'mayHaveMissedBranch(k, name)', 'false'),
  shows: /S2|S4/,
});

const five = { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4)', neverMaster: ['n3', 'n4', 'n5'] };

export const missedTimelineSwitch: readonly Scenario[] = [
  {
    name: 'I15 the only standby of a new master misses the timeline switch',
    why: 'pg_stat_replication suggests that the new epoch is on a majority',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', neverMaster: ['n3'] },
    script: (stage) =>
      withBranchMissed(stage, 'n3', () => {
        stage.powerOff('n1');
        stage.untilDecided('n2', 'promoted');
        writeFor(stage, 'n2', 5);
        stage.expectNotDecided('epoch-established');
      }),
    without: without('who may have missed the branch has flushed nothing', 'core/replication/established.js'),
  },
  {
    name: 'I15 one member of the new R misses the timeline switch',
    why: 'another member has the cluster state, which satisfies ANY 1, but either member could then confirm commits',
    setting: five,
    script: (stage) =>
      withBranchMissed(stage, 'n3', () => {
        stage.powerOff('n1');
        stage.untilMaster('n2');
        writeFor(stage, 'n2', 10);
        stage.expect(
          'it began with sync',
          stage.expectDecided('master-ready').details['sync'] === '1 of {n4}',
        );
        stage.expect('R is n4', stage.row('n2').syncMembers.join() === 'n4');
      }),
    without: without('the names wait for every member that reads an archive', 'core/election/new-epoch.js'),
  },
  {
    name: 'I15 a member of R misses the timeline switch, and the worker that waited for it restarts',
    why: 'a claim with all votes keeps its epoch, and would set the standby names of the cluster state',
    setting: five,
    script: (stage) =>
      withBranchMissed(stage, 'n3', () => {
        stage.server('n1').stop(() => undefined);
        stage.host('n1').killWorker();
        stage.until('n1 is down', () => stage.server('n1').life === 'down');
        stage.host('n1').guard.die();
        stage.server('n1').standbySignal = true;
        stage.server('n1').start();
        stage.until('n2 has written its cluster state', () => stage.row('n2').master === 'n2');
        stage.run(200);
        stage.host('n2').killWorker();
        stage.run(50);
        stage.host('n2').startWorker();
        writeFor(stage, 'n2', 30);
      }),
    without: without('an epoch is kept only where its members took the branch', 'core/election/repoint.js'),
  },
  {
    name: 'I10 a standby that was away during the failover misses the timeline switch',
    why: 'the standby streams with little lag, so it would join R',
    setting: five,
    script: (stage) =>
      withBranchMissed(stage, 'n3', () => {
        stage.powerOff('n3');
        stage.until('n3 has left R', () => !stage.row('n2').syncMembers.includes('n3'), 120_000);
        stage.run(1000);
        stage.powerOff('n1');
        stage.untilMaster('n2');
        stage.boot('n3');
        stage.until('n3 streams', () => stage.server('n2').senders.some(({ name }) => name === 'n3'));
        writeFor(stage, 'n2', 15);
      }),
    without: {
      rule: 'a standby that may have missed the timeline switch does not join R',
      // In the model the standby shows the previous timeline, which also keeps it out of R. A real standby
      // shows the new one.
      replacements: ['!mayHaveMissedBranch(k, name)', '!isOnEarlierTimeline(k, name)'].flatMap((rule) =>
        one('core/replication/master-sync.js', rule, 'true'),
      ),
      shows: /S2|S4/,
    },
  },
];
