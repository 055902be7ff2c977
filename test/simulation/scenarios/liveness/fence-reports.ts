/**
 * What a former master's worker reports about its server on the other voters, and how long that report counts
 * (B10, I26).
 */
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';

/** n1 comes up as a standby that streams, but accepts no session until its disk has room. */
function crashOnFullDisk(stage: Stage): () => void {
  const { server } = stage.host('n1');
  const accept = server.accept.bind(server);
  server.accept = (connection, kind, database, answer) =>
    server.inRecovery ? answer('speaks') : accept(connection, kind, database, answer);
  server.crash('a full disk');
  return () => {
    server.accept = accept;
  };
}

export const fenceReports: readonly Scenario[] = [
  {
    name: 'B10 a crashed master restarts as a standby, and its disk is too full for a session',
    why: 'it answers and streams, so it looks like a master that is busy',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', settings: { fastFailover: false } },
    script(stage) {
      const freeUpSpace = crashOnFullDisk(stage);
      stage.untilDecision('n1', 'server-refuses');
      stage.untilAnyMaster(['n2', 'n3'], 20_000);
      freeUpSpace();
    },
    without: {
      rule: 'the report of its own worker counts when a server accepts no sessions',
      replacements: one('core/detection/suspicion.js', 'return last.fenced &&', 'return false &&'),
      shows: /one of n2, n3 is master/,
    },
  },
  {
    name: 'I26 a master was once fenced, and one standby has been cut off from it ever since',
    why: "the worker's report stays in a session that outlives the cut, and the votes are briefly free when that worker restarts",
    setting: {
      nodes: 3,
      names: 'ANY 1 (n1, n2, n3)',
      neverMaster: ['n2'],
      settings: { fastFailover: false },
    },
    script(stage) {
      const freeUpSpace = crashOnFullDisk(stage);
      const isShown = () =>
        [...stage.server('n3').sessions].some(({ owner, fenced }) => owner === 'n1' && fenced);
      stage.until('n3 sees it fenced', isShown);
      stage.cut('n1', 'n3');
      freeUpSpace();
      stage.untilMaster('n1', 60_000);
      stage.writeThrough('n1');
      stage.run(20_000);
      stage.forgetDecisions();
      stage.host('n1').killWorker();
      stage.neverMaster(['n3'], 4000);
      stage.host('n1').startWorker();
      stage.neverMaster(['n3'], 20_000);
      stage.expectNotDecided('election-started', 'n3');
    },
    without: {
      rule: 'such a report counts for lease_ttl at most',
      replacements: one(
        'core/detection/suspicion.js',
        '&& k.now - last.loggedAt < k.settings.leaseTtlMs',
        '',
      ),
      shows: /one of n3 becomes master/,
    },
  },
];
