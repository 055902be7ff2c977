/** Checks the settings that must agree on all nodes, because any node may become master. Pure. */

import { formatHostPort } from '../../../core/formats/conninfo.js';
import type { DesiredSync } from '../../../core/model/master-state.js';
import type { Registry } from '../../../core/model/types.js';
import { resolveDesiredSync } from '../../../core/replication/sync-plan.js';
import type { ShownSettings } from '../../../postgres/voting/worker-settings.js';
import { mask, maskRules } from '../../../settings/hba/secrets.js';
import type { LoadedSettings } from '../../../settings/load.js';
import { parseConsoles } from '../../../settings/pgbouncer.js';
import type { SettingName } from '../../../settings/settings.js';
import { formatDuration } from '../../../text/duration.js';
import { setAdvice } from '../../../text/setting-advice.js';
import { clusterNamesOf } from '../../polls/cluster-name.js';
import { answered, type ClusterPoll, nodeOf, settingsOfNode } from '../../polls/cluster-poll.js';
import type { ServerFacts } from '../../polls/server-facts.js';
import { about, type Finding, problemOf } from '../finding.js';

export function findingsOfAgreement(cluster: ClusterPoll, facts: readonly ServerFacts[]): readonly Finding[] {
  return [
    ...timeFindings(cluster),
    ...desiredSyncFindings(cluster, facts),
    ...consoleFindings(cluster),
    ...nameFindings(cluster),
    ...clientFindings(cluster, facts),
  ];
}

const places =
  ' with one pgkeeper set; a flag, the environment or a --config file of a worker may override it (pgkeeper check on its host shows it)';

/**
 * Every node's lease_ttl must be below every node's T. Any node may become master, and no other may be
 * promoted before its lease has ended.
 */
function timeFindings(cluster: ClusterPoll): readonly Finding[] {
  const found: Finding[] = [];
  const times = cluster.nodes.flatMap((node) => {
    const poll = answered(node);
    if (poll === null || node.voter.kind !== 'node') return [];
    const { settings, problems } = settingsOfNode(poll, node.voter.name);
    for (const problem of problems)
      found.push(
        problemOf(
          'none',
          node.voter.name,
          'settings',
          problem,
          'correct it with pgkeeper set; if that node has no worker, edit its postgresql.conf and reload',
        ),
      );
    if (settings === null) return [];
    return [
      {
        name: node.voter.name,
        lease: settings.leaseTtlMs,
        failover: settings.keepaliveTimeMs * settings.keepaliveCount,
      },
    ];
  });
  const longest = times.reduce<(typeof times)[number] | null>(
    (a, b) => (a === null || b.lease > a.lease ? b : a),
    null,
  );
  const shortest = times.reduce<(typeof times)[number] | null>(
    (a, b) => (a === null || b.failover < a.failover ? b : a),
    null,
  );
  if (longest === null || shortest === null) return found;
  if (longest.lease >= shortest.failover)
    found.push(
      problemOf(
        'none',
        null,
        'lease_ttl',
        `lease_ttl is ${formatDuration(longest.lease)} on ${longest.name}, but the failover timeout (keepalive_time * keepalive_count) is only ${formatDuration(shortest.failover)} on ${shortest.name}`,
        `give every node the same pg_keeper.keepalive_time, keepalive_count and lease_ttl${places}`,
      ),
    );
  else if (new Set(times.map((time) => `${time.lease} ${time.failover}`)).size > 1) {
    const textOf = (time: (typeof times)[number]) =>
      `${time.name} has failover timeout ${formatDuration(time.failover)} and lease_ttl ${formatDuration(time.lease)}`;
    const list = times.map(textOf).join('; ');
    found.push(
      about(
        'warning',
        null,
        'keepalive_time',
        `the nodes have different settings: ${list}`,
        `give every node the same pg_keeper.keepalive_time, keepalive_count and lease_ttl${places}`,
      ),
    );
  } else if (found.length === 0)
    found.push(
      about(
        'ok',
        null,
        'lease_ttl',
        `every node has failover timeout ${formatDuration(shortest.failover)} and lease_ttl ${formatDuration(longest.lease)}`,
      ),
    );
  return found;
}

const shared: readonly (readonly [SettingName, (settings: ShownSettings) => string])[] = [
  ['keepalive_time', ({ keepaliveTimeMs }) => formatDuration(keepaliveTimeMs)],
  ['keepalive_count', ({ keepaliveCount }) => String(keepaliveCount)],
  ['lease_ttl', ({ leaseTtlMs }) => formatDuration(leaseTtlMs)],
  ['priority', ({ priority }) => String(priority)],
  ['quorum', ({ quorum }) => quorum],
];

/**
 * Compares the settings of the local worker with those that `check` loaded. They can differ, because each
 * process has its own flags and environment.
 */
export function ownWorkerFindings(
  { settings }: Pick<LoadedSettings, 'settings'>,
  cluster: ClusterPoll,
): readonly Finding[] {
  if (settings === null) return [];
  const own = nodeOf(cluster, settings.nodeName);
  const shown = answered(own)?.workerSettings ?? null;
  if (shown === null) return [];
  const differing = shared.filter(([, textOf]) => textOf(shown) !== textOf(settings));
  if (differing.length === 0) return [];
  const list = differing.map(([name, textOf]) => `${name} ${textOf(shown)} (not ${textOf(settings)})`);
  return [
    about(
      'warning',
      settings.nodeName,
      'settings',
      `its worker runs with other settings than this command found: ${list.join(', ')}`,
      'give this command the flags, environment and --config file of the worker; after a reload, allow the worker 10 s',
    ),
  ];
}

/**
 * Checks that a failover would not change the desired synchronous_standby_names. A new master uses the value
 * in its own files, and inherits the last master's value only if it has none.
 */
function desiredSyncFindings({ registry }: ClusterPoll, facts: readonly ServerFacts[]): readonly Finding[] {
  const master = facts.find(({ name }) => name === registry.master);
  if (master === undefined) return [];
  const inFiles = (master.syncWish ?? '').trim() !== '';
  const desiredSync = (inFiles ? master.syncWish : registry.syncWish) ?? '';
  const there = inFiles ? `in that of ${master.name}` : `in force on ${master.name}`;
  return facts.flatMap(({ name, syncWish }) => {
    if (name === master.name || syncWish === null || syncWish.trim() === '') return [];
    const own = desiredSyncAfter(registry, master.name, name, syncWish);
    const theirs = desiredSyncAfter(registry, master.name, name, desiredSync);
    // An invalid value is reported elsewhere.
    if (own === null || theirs === null || own === theirs) return [];
    return [
      problemOf(
        'none',
        name,
        'synchronous_standby_names',
        `synchronous_standby_names is '${syncWish}' in its configuration and '${desiredSync}' ${there}: a failover to ${name} would change which standbys must confirm each commit`,
        `remove that line on ${name}, or give every node one list: ${setAdvice('synchronous_standby_names', desiredSync)}`,
      ),
    ];
  });
}

/** The canonical form of `text` after `next` has taken over from `last`. Null if `text` is invalid. */
function desiredSyncAfter(
  registry: Registry,
  last: string,
  next: string,
  text: string | null,
): string | null {
  const desiredSync = resolveDesiredSync(text ?? '', next, last, registry.nodes);
  return desiredSync.kind === 'refused' ? null : spellingOf(desiredSync);
}

/** The order of the members matters only with FIRST. */
function spellingOf({ method, needed, members }: DesiredSync): string {
  return JSON.stringify([method, needed, method === 'quorum' ? [...members].sort() : members]);
}

/** All nodes must list the same PgBouncers: the old master pauses them, and the new one resumes them. */
function consoleFindings(cluster: ClusterPoll): readonly Finding[] {
  const consoles = cluster.nodes.flatMap((node) => {
    const poll = answered(node);
    if (poll === null || node.voter.kind !== 'node') return [];
    const parsed = parseConsoles(poll.keeperSettings['pgbouncer'] ?? '');
    // An invalid setting is reported elsewhere.
    if (parsed.kind === 'problem') return [];
    return [
      { name: node.voter.name, places: parsed.conninfos.map(formatHostPort).sort().join(', ') || 'none' },
    ];
  });
  if (new Set(consoles.map((one) => one.places)).size < 2) return [];
  const list = consoles.map((one) => `${one.name} ${one.places}`).join('; ');
  return [
    about(
      'warning',
      null,
      'pgbouncer',
      `pg_keeper.pgbouncer differs between the servers: ${list}; after a switchover the new master resumes only the clients of those that it knows`,
      'give every node the same list: pgkeeper set pg_keeper.pgbouncer=LIST; or set it only in the environment of every worker',
    ),
  ];
}

function nameFindings(cluster: ClusterPoll): readonly Finding[] {
  const names = [...clusterNamesOf(cluster)];
  if (new Set(names.map(([, name]) => name)).size < 2) return [];
  const list = names.map(([node, name]) => `${node} has ${name === null ? 'none' : `"${name}"`}`).join(', ');
  return [
    about(
      'warning',
      null,
      'cluster_name',
      `pg_keeper.cluster_name differs between the servers: ${list}; monitoring would take them for different clusters`,
      'give every node the same name: pgkeeper set pg_keeper.cluster_name=NAME',
    ),
  ];
}

/** Finds client rules in the master's pg_hba.conf that a standby lacks. Only a failover would reveal them. */
function clientFindings({ registry }: ClusterPoll, facts: readonly ServerFacts[]): readonly Finding[] {
  const rulesOf = (name: string | null) => facts.find((one) => one.name === name)?.clientRules ?? null;
  const wanted = rulesOf(registry.master);
  if (wanted === null) return [];
  return facts.flatMap(({ name }) => {
    const own = rulesOf(name);
    const missing = own === null ? [] : [...new Set(wanted)].filter((rule) => !own.includes(rule));
    if (missing.length === 0) return [];
    return [
      about(
        'warning',
        name,
        'pg_hba.conf',
        `pg_hba.conf of ${registry.master} has client rules that ${name} does not have: after a failover to it they may be refused`,
        [
          `add these lines to the rules that pgkeeper hba shows, with any reject rule that precedes them on ${registry.master}, and give them to every node with pgkeeper hba --file FILE:`,
          ...missing.map(maskRules),
          ...(missing.some((rule) => / (trust|ident)( |$)/.test(rule))
            ? ["if a line without a password matches a proxy's address, first change it to scram-sha-256"]
            : []),
          ...(missing.some((rule) => maskRules(rule) !== rule)
            ? [
                `a line with ${mask} has a password: copy that line from pg_hba.conf of ${registry.master} to that of ${name} instead`,
              ]
            : []),
        ].join('\n'),
      ),
    ];
  });
}
