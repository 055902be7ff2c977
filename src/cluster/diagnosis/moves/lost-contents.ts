/** The data that no standby gets, or gets too late. These losses are the same at every target. Pure. */

import { answered, type ClusterPoll } from '../../polls/cluster-poll.js';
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
    .map(({ name, unlogged, unloggedCount, hasUnloggedData }) =>
      lossOf(hasUnloggedData === true ? { ...lostUnlogged, needsConsent: true } : lostUnlogged, null, {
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
export function commitLosses({ subscriptions, overrides }: Contents, cluster: ClusterPoll): readonly Loss[] {
  const isSync = cluster.registry.syncWished > 0;
  const ungated = nodesThatConfirmEarly(cluster).join(', ');
  const subscribed = subscriptions.flatMap(({ database, name, synchronousCommit }) => {
    if (isSync && (ungated === '' || !waitsForNobody(synchronousCommit))) return [];
    const [cause, fix] = isSync
      ? [
          `the commit gate is missing, off or older than 0.10.0 on ${ungated}`,
          'load the commit gate of this release there, and keep it on (docs/gate.md)',
        ]
      : ['synchronous replication is off', 'turn synchronous replication on (docs/durability.md)'];
    const text = `the subscription ${name} of database "${database}" can lose rows in a failover, because ${cause}: the master confirms rows that no standby has, and the publisher does not send them again`;
    const loss = lossOf(lostSubscribed, null, { text, fix });
    return [isSync && !isGateTurnedOff(cluster) ? { ...loss, level: 'problem' as const } : loss];
  });
  // Without synchronous replication, no commit waits for a standby anyway.
  return [...subscribed, ...(isSync ? overrides.flatMap(overrideLosses) : [])];
}

function isGateTurnedOff({ nodes }: ClusterPoll): boolean {
  return nodes.some((node) => answered(node)?.observation.gate?.state === 'off');
}

/** From version 7 on, the commit gate holds a subscription's confirmations back. Any node may become master. */
function nodesThatConfirmEarly({ nodes }: ClusterPoll): readonly string[] {
  return nodes.flatMap((node) => {
    const poll = answered(node);
    if (node.voter.kind !== 'node' || !poll) return [];
    return (poll.gateVersion ?? 0) >= 7 && poll.observation.gate?.state !== 'off' ? [] : [node.voter.name];
  });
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
