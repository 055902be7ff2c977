/**
 * The evidence that an election may trust: WAL positions (A3), which nodes are re-pointed (A5, A7, B13), and
 * the cluster state (A6).
 */
import type { Replacement } from '../../mutations/mutated-core.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { killWorkerAndGuard } from '../steps/guards.js';

const readToEndIgnored: readonly Replacement[] = [
  {
    file: 'core/history/ranking.js',
    find: 'return !observation.inRecovery || (observation.readToEnd && observation.replayed >= observation.received);',
    replace: 'return !observation.inRecovery || observation.replayed >= observation.received;',
  },
];

const frozenWhenPointed: readonly Replacement[] = one(
  'core/election/election-round.js',
  'observation.ballot === epoch && streamsFrom(observation, self)',
  'observation.ballot === epoch',
);

/** The standby accepts connections long before it has read its own WAL, and reports less than it has. */
function bootsReadingFor(stage: Stage, name: string, ms: number, shown: number): void {
  const server = stage.server(name);
  server.readsWalMs = ms;
  stage.host(name).powerOn();
  server.start();
  server.recovery.replayed = shown;
  stage.host(name).startWorker();
}

/**
 * All processes of the server hang, and its worker and guard are gone for good. The server continues when it
 * is thawed.
 */
function hangs(stage: Stage, name: string): void {
  stage.server(name).freeze();
  killWorkerAndGuard(stage.host(name));
}

export const rePointing: readonly Scenario[] = [
  {
    name: 'A3 after a power cut the only member with a commit reports less WAL than it has',
    why: 'a restarted standby has no receive position, and its replay position is behind what is on disk',
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)', neverMaster: ['n3', 'n4', 'n5'] },
    script(stage) {
      for (const name of ['n2', 'n4', 'n5']) stage.stallStream(name);
      const commit = stage.writeThrough('n1');
      stage.expectOn(commit, ['n1', 'n3']);
      stage.powerOff('n1', 'n2', 'n3', 'n4', 'n5');
      stage.run(1000);
      stage.boot('n2', 'n4', 'n5');
      bootsReadingFor(stage, 'n3', 70_000, stage.server('n2').end);
      stage.neverMaster(['n2', 'n3', 'n4', 'n5'], 65_000);
      stage.untilBlockedOn('n2', 'n3');
      stage.untilMaster('n2');
      stage.expect('the commit is there', stage.has('n2', commit));
    },
    without: {
      rule: "a standby's position counts only after it has read its own WAL, and only a running receiver counts as re-pointed",
      replacements: [...readToEndIgnored, ...frozenWhenPointed],
      shows: /^(S2|S3): |becomes master/,
    },
  },
  {
    name: 'A3 sync off: after a power cut the only standby with an established cluster state reports less WAL than it has',
    why: 'without a synchronous set, only the comparison of logs preserves what a majority has',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      stage.cut('n2', ['n1', 'n3']);
      stage.run(1000);
      const { server } = stage.host('n1');
      server.writeRow({ ...stage.row('n1'), version: stage.row('n1').version + 1 });
      stage.run(1000);
      const { version } = stage.row('n1');
      stage.powerOff('n1', 'n2', 'n3');
      stage.heal('n2');
      stage.boot('n2');
      bootsReadingFor(stage, 'n3', 80_000, stage.server('n2').end);
      stage.writeAll();
      stage.neverMaster(['n2', 'n3'], 75_000);
      stage.untilMaster('n2');
      stage.expect('the cluster state is there', stage.row('n2').version >= version);
    },
    without: {
      rule: "a standby's position counts only after it has read its own WAL",
      replacements: readToEndIgnored,
      shows: /^S3: |becomes master/,
    },
  },
  {
    name: 'A5 a re-pointed node is pointed back at the old master while the candidate hangs',
    why: 'a statement of an old decision may run at any time on a session that does not hold the vote',
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)', settings: { fencingCommand: true } },
    script(stage) {
      stage.cut('n1', ['n2', 'n3', 'n4', 'n5']);
      killWorkerAndGuard(stage.host('n1'));
      // The worker of n2 hangs between its check and pg_promote. Meanwhile the late statement runs on n3.
      stage.at('n2', 'nodes-frozen', () => {
        stage.host('n2').stallWorker();
        stage.heal('n1', 'n3');
        const { server } = stage.host('n3');
        server.alterSystem({ primaryConninfo: 'host=n1 port=5432 user=keeper application_name=n3' });
        server.reload();
      });
      stage.untilDecision('n2', 'nodes-frozen');
      stage.until('n3 streams from n1 again', () => stage.server('n3').recovery.receiver?.host === 'n1');
      stage.run(500);
      const commit = stage.writeThrough('n1');
      stage.expectOn(commit, ['n1', 'n3']);
      stage.host('n2').resumeWorker();
      stage.untilDecision('n2', 'election-aborted');
      stage.cut('n1', 'n3');
      const master = stage.untilAnyMaster(['n2', 'n3']);
      stage.expect('the commit is there', stage.has(master, commit));
    },
    without: {
      rule: 're-pointed nodes are checked again before pg_promote, on the sessions held since',
      replacements: one(
        'core/election/promotion.js',
        'if (!e.frozen.has(voter.name)) {',
        'if (link.vote.renewedAt >= 0) {',
      ),
      shows: /^S2: /,
    },
  },
  {
    name: 'A6 k was lowered, and the candidate has received that cluster state but not replayed it',
    why: 'every SQL read shows the replayed state, not what was received',
    setting: { nodes: 5, names: 'ANY 2 (n2, n3)', neverMaster: ['n4', 'n5'] },
    script(stage) {
      const late = ['n2', 'n4', 'n5'];
      for (const name of late) {
        stage.server(name).replayDelayMs = 60_000;
        // A worker that saw the new cluster state on the master would know the new k.
        stage.host(name).killWorker();
      }
      stage.configureStandbyNames('ANY 1 (n2, n3)');
      stage.untilDecision('n1', 'sync-changed');
      stage.run(1000);
      for (const name of late) {
        stage.stallStream(name);
        stage.server(name).replayDelayMs = 0;
      }
      stage.expectOn(stage.writeThrough('n1'), ['n1', 'n3']);
      stage.expect('n2 reads the old k', stage.row('n2').syncNeeded === 2);
      stage.powerOff('n1', 'n3');
      for (const name of late) stage.host(name).startWorker();
      stage.neverMaster(late, 65_000);
      stage.untilBlockedOn('n2', 'n3');
    },
    without: {
      rule: 'the registry is judged after everything received is replayed',
      replacements: [
        {
          file: 'core/election/repoint.js',
          find: 'if (own.observation === null || !isSettled(own.observation))',
          replace: 'if (own.observation === null)',
        },
        { file: 'core/history/ranking.js', find: 'isSettled(theirs) ||', replace: 'true ||' },
      ],
      shows: /^S2: |becomes master/,
    },
  },
  {
    name: 'A7 blocked replay keeps the old stream alive, so the old master still acknowledges',
    why: 'a changed primary_conninfo takes effect when the startup process next needs WAL, not before',
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      stage.server('n3').recovery.paused = true;
      stage.writeThrough('n1');
      stage.run(100);
      stage.cut('n1', ['n2', 'n4', 'n5']);
      hangs(stage, 'n1');
      stage.untilDecision('n2', 'votes-held');
      stage.run(140);
      stage.server('n1').thaw();
      stage.run(1);
      const commit = stage.write('n1');
      stage.run(5000);
      stage.expect('n1 acknowledged it by n3', commit.acknowledged);
      const master = stage.untilAnyMaster(['n2', 'n3']);
      stage.expect('the commit is there', stage.has(master, commit));
    },
    without: {
      rule: 'a node counts as re-pointed when the session of its vote shows it streaming from the candidate',
      replacements: frozenWhenPointed,
      shows: /^S2: |the commit is there/,
    },
  },
  {
    name: "B13 primary_conninfo on a node's command line overrides what the candidate writes",
    why: 'ALTER SYSTEM succeeds without effect, and only the running WAL receiver shows that',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)', neverMaster: ['n3'] },
    script(stage) {
      const { server } = stage.host('n3');
      const alterSystem = server.alterSystem.bind(server);
      const { primaryConninfo } = server.configuration;
      server.alterSystem = (change) => alterSystem({ ...change, primaryConninfo });
      stage.powerOff('n1');
      stage.neverMaster(['n2', 'n3'], 60_000);
      stage.expectDecided('votes-held');
      stage.expectDecided('election-aborted');
      stage.expectNotDecided('promoting');
      // The operator restarts the server without that option.
      server.alterSystem = alterSystem;
      stage.untilAnyMaster(['n2', 'n3']);
    },
    without: {
      rule: 'only what is seen counts: a receiver that streams, a ballot that is read',
      replacements: [
        ...one(
          'core/election/repoint.js',
          'const here = new Set([...e.frozen, ...forkedOff(k, e, observation), k.settings.name].filter(counts));',
          'const here = heldNames;',
        ),
        ...one(
          'core/election/repoint.js',
          'if (e.balloted.has(voter.name) && isComparable(link.observation, ours))',
          'if (true)',
        ),
      ],
      shows: /becomes master|decided promoting/,
    },
  },
];
