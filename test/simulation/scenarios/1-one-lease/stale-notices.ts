/**
 * Sync off: notices that the master does not see, and notices that return although the master is alive (I21,
 * I26).
 */
import { mistakenly } from '../../mutations/mutation.js';
import { one, type Scenario } from '../scenario.js';
import { isFull } from '../steps/cluster.js';
import { hasNotice, renewsAndIsReset, untilContact } from '../steps/sessions.js';
import { landsInOtherDatabase } from './lock-behaviour.js';

export const staleNotices: readonly Scenario[] = [
  {
    name: 'I26 a worker that has given notice is refused by its local server, and stops polling',
    why: 'what it saw in a session that the master has ended does not justify a notice in the next session',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.host('n1').stallWorker();
      stage.until('n2 has given notice', () => hasNotice(stage, 'n2', 'n3'), 15_000);
      isFull(stage, 'n2', 30_000);
      const server = stage.server('n2');
      for (const session of server.sessions)
        if (session.owner === 'n2') server.endSession(session, 'speaks', 'out of memory');
      stage.run(100);
      stage.host('n1').resumeWorker();
      stage.run(2000);
      stage.never('the notice is back', 20_000, () => hasNotice(stage, 'n2', 'n3'));
    },
    without: {
      rule: 'a new session gives notice only after a poll of its own',
      replacements: one('core/links/links.js', 'link.trace = null;', ''),
      shows: /the notice is back/,
    },
  },
  {
    name: 'I21 a notice is given in another database than the one in which the master renews its vote',
    why: 'PostgreSQL keeps the same key apart in each database',
    setting: { nodes: 2, witnesses: 1, names: '' },
    script(stage) {
      landsInOtherDatabase(stage, 'n2', 'w1');
      stage.cut('n1', 'n2');
      stage.run(6000);
      untilContact(stage, 'n1', 'w1');
      stage.host('n1').stallWorker();
      stage.until('n2 has given notice', () => hasNotice(stage, 'n2', 'w1'), 15_000);
      stage.run(3500);
      renewsAndIsReset(stage);
    },
    without: {
      rule: 'notices are looked for in pg_locks, which shows all databases',
      replacements: [],
      inModel: (cluster) => mistakenly(cluster, 'notices-by-database'),
      shows: /^S1: /,
    },
  },
];
