/**
 * PostgreSQL's locks are separate in each database (A9), stay on a standby after the master dies (B7), and
 * survive an error (B8). SQL statements carry these rules, so the removals change the model.
 * `vote-sessions.test.ts` tests the real statements.
 */

import { mistakenly } from '../../mutations/mutation.js';
import type { Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { mustServe, writesOn } from '../steps/cluster.js';

/** A proxy between `worker` and `voter` maps the registry's database name to another database. */
export function landsInOtherDatabase(stage: Stage, worker: string, voter: string): void {
  const server = stage.server(voter);
  const accept = server.accept.bind(server);
  server.accept = (connection, kind, database, answer) =>
    accept(connection, kind, connection.ends[0].name === worker ? 'other' : database, answer);
  stage.endSessionOn(voter, worker);
}

export const lockBehaviour: readonly Scenario[] = [
  {
    name: "A9 a candidate asks for a witness's vote in another database than the one in which the master holds it",
    why: 'PostgreSQL grants the same key once in each database',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      landsInOtherDatabase(stage, 'n2', 'w1');
      stage.run(5000);
      stage.cut('n1', 'n2');
      writesOn(stage, ['n1', 'n2'], 40_000, undefined, 200);
      stage.expectNotDecided('votes-held', 'n2');
      stage.expectDecided('votes-refused', 'n2');
      stage.writeThrough('n1');
    },
    without: {
      rule: 'a vote counts only if pg_locks, which shows all databases, has one holder',
      replacements: [],
      inModel: (cluster) => mistakenly(cluster, 'holders-uncounted'),
      shows: /n2 decided votes-held/,
    },
  },
  {
    name: 'B7 the master dies in a migration that has locked node_info',
    why: 'its standbys keep that lock until one of them is promoted',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      const standbys = ['n2', 'n3'];
      const commit = stage.writeThrough('n1');
      for (const name of standbys) stage.server(name).recovery.nodeInfoIsLocked = true;
      stage.powerOff('n1');
      const next = stage.untilAnyMaster(standbys);
      for (const name of standbys) stage.server(name).recovery.nodeInfoIsLocked = false;
      stage.expect('the commit is there', stage.has(next, commit));
    },
    without: {
      rule: 'an election reads only one row, of a table that no migration locks',
      replacements: [],
      inModel: (cluster) => mistakenly(cluster, 'looks-read-node-info'),
      shows: /^L1: /,
    },
  },
  {
    name: "B8 a candidate's vote request fails after the lock was taken",
    why: 'the lock survives the error, and its holder does not know that it has it',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.host('n2').triesFailOn = 'n3';
      stage.powerOff('n1');
      mustServe(stage, 90_000);
      stage.untilMaster('n3');
      stage.expectDecided('votes-refused', 'n2');
      stage.host('n2').triesFailOn = null;
    },
    without: {
      rule: 'any error ends the session, and the lock with it',
      replacements: [],
      inModel: (cluster) => mistakenly(cluster, 'error-keeps-session'),
      shows: /^L1: /,
    },
  },
];
