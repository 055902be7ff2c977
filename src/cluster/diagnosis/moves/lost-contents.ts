/** The data that no standby gets, or gets too late. These losses are the same at every target. Pure. */

import type { Registry } from '../../../core/model/types.js';
import type { CommitOverride, Contents, DatabaseFault } from '../../polls/database-contents.js';
import { waitsForNobody } from '../prerequisites/commits.js';
import { formatFirstItems, type Loss, type LossKind, lossOf } from './loss.js';

const everywhere = (code: string, topic: string): LossKind => ({
  code,
  topic,
  outlook: 'final',
  handover: 'ignores',
});

const lostUnlogged = everywhere('lost-unlogged', 'unlogged tables');
const lostSubscribed = everywhere('lost-subscribed-rows', 'subscriptions');
const lostCommits = everywhere('lost-unconfirmed-commits', 'synchronous_commit');
const unreadDatabase: LossKind = { ...everywhere('unread-database', 'databases'), outlook: 'curable' };

/** Lost in any change of master. */
export function unloggedLosses({ databases, unread }: Contents): readonly Loss[] {
  const found = databases
    .filter(({ unloggedCount }) => unloggedCount > 0)
    .map(({ name, unlogged, unloggedCount }) =>
      lossOf(lostUnlogged, null, {
        text: `unlogged tables and sequences of database "${name}" would be reset by a change of master, because standbys do not get their contents: ${formatFirstItems(unlogged, unloggedCount)}`,
        fix: 'to keep the contents: ALTER TABLE ... SET LOGGED, or ALTER SEQUENCE ... SET LOGGED',
      }),
    );
  return [...found, ...unreadLosses(unread)];
}

const unreadCauses = {
  denied: [
    "the workers' role may not connect",
    'grant that role CONNECT on them, as pgkeeper migrate does, and admit it in pg_hba.conf',
  ],
  busy: ['the server was busy', 'pgkeeper check allows more time than other commands'],
  unknown: ['of an error', "see the server's log"],
  broken: ['they are broken', 'pgkeeper check names the nodes'],
} as const;

function unreadLosses(unread: readonly DatabaseFault[]): readonly Loss[] {
  return Object.entries(unreadCauses).flatMap(([cause, [why, fix]]) => {
    const databases = unread.filter((one) => one.cause === cause);
    if (databases.length === 0) return [];
    const names = formatFirstItems(databases.map(({ name, error }) => `"${name}" (${error})`));
    const text = `these databases were not searched for unlogged tables and extensions, because ${why}: ${names}`;
    return [
      lossOf(cause === 'broken' ? { ...unreadDatabase, hasOwnCheck: true } : unreadDatabase, null, {
        text,
        fix,
      }),
    ];
  });
}

/** Lost only in a failover. A master that stops cleanly first sends all its WAL. */
export function commitLosses({ subscriptions, overrides }: Contents, registry: Registry): readonly Loss[] {
  const isSync = registry.syncWished > 0;
  const subscribed = subscriptions.flatMap(({ database, name, synchronousCommit: value }) => {
    const causes = [
      ...(waitsForNobody(value) ? [`its synchronous_commit is ${value}`] : []),
      ...(isSync ? [] : ['synchronous replication is off']),
    ];
    if (causes.length === 0) return [];
    const fixes = [
      ...(isSync ? [] : ['turn synchronous replication on (docs/durability.md)']),
      ...(waitsForNobody(value)
        ? [`in database "${database}": ALTER SUBSCRIPTION ${name} SET (synchronous_commit = on);`]
        : []),
    ];
    const text = `the subscription ${name} of database "${database}" can lose rows in a failover, because ${causes.join(' and ')}: the master confirms rows that no standby has, and the publisher does not send them again`;
    return [lossOf(lostSubscribed, null, { text, fix: fixes.join('; ') })];
  });
  // Without synchronous replication, no commit waits for a standby anyway.
  return [...subscribed, ...(isSync ? overrides.flatMap(overrideLosses) : [])];
}

function overrideLosses({ role, database, value }: CommitOverride): readonly Loss[] {
  const isUnflushed = value.toLowerCase() === 'remote_write';
  if (!waitsForNobody(value) && !isUnflushed) return [];
  const inDatabase = database === null ? '' : ` in database ${database}`;
  const who = `${role === null ? 'every role' : `the role ${role}`}${inDatabase}`;
  const object =
    role === null && database !== null
      ? `DATABASE ${database}`
      : `ROLE ${role ?? 'ALL'}${database === null ? '' : ` IN DATABASE ${database}`}`;
  const effect = isUnflushed ? "do not wait for a standby's disk" : 'wait for no standby';
  return [
    lossOf(lostCommits, null, {
      text: `synchronous_commit is ${value} for ${who}: those commits ${effect}, so a failover can lose them`,
      fix: `unless that is intended: ALTER ${object} RESET synchronous_commit;`,
    }),
  ];
}
