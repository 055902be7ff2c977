/** The checks that compare the servers of a cluster: limits, settings, reachability and votes. Pure. */
import { formatDuration } from '../../../text/duration.js';
import { answered, type ClusterPoll } from '../../cluster/cluster-poll.js';
import { about, type Finding } from '../../cluster/finding.js';
import { replayObstacles } from '../../cluster/obstacles.js';
import { failureText } from '../../connection/failure-text.js';
import { findingsOfAgreement } from './agreement.js';
import { driftFindings } from './drift.js';
import type { Reach, ServerFacts } from './facts.js';
import { limitFindings, pausedByLimit } from './limits.js';
import { findingsOfQuorum } from './quorum.js';
import { registryFindings } from './registry.js';
import { slotFindings } from './slots.js';
import { syncFindings } from './sync.js';
import { traceFindings } from './traces.js';

export function findingsOfCluster(
  cluster: ClusterPoll,
  facts: readonly ServerFacts[],
  reach: readonly Reach[],
): readonly Finding[] {
  return [
    ...silentFindings(cluster, reach),
    ...limitFindings(facts),
    ...versionFindings(facts),
    ...streamingFindings(cluster, facts),
    ...nameFindings(cluster),
    ...findingsOfAgreement(cluster, facts),
    ...driftFindings(facts),
    ...clockFindings(cluster),
    ...reachFindings(cluster, reach),
    ...slotFindings(cluster, facts),
    ...registryFindings(cluster),
    ...findingsOfQuorum(cluster),
    ...syncFindings(cluster),
    ...traceFindings(cluster, facts),
  ];
}

/** Reports servers that do not answer. If all peers reach one, only this host is affected: a warning. */
function silentFindings(cluster: ClusterPoll, reach: readonly Reach[]): readonly Finding[] {
  return cluster.nodes.flatMap(({ voter, poll }) => {
    if (poll.kind === 'answered') return [];
    const asked = reach.filter((one) => one.to === voter.name);
    const reaching = asked.filter((one) => one.reached).map((one) => one.from);
    if (reaching.length > 0 && reaching.length === asked.length) {
      const text = `cannot be reached from here (${failureText(poll.failure)}), but ${reaching.join(', ')} can`;
      return [about('warning', voter.name, 'reachability', text, 'run pgkeeper check on its own host too')];
    }
    const nor =
      asked.length === 0
        ? ''
        : `, nor from ${asked
            .filter((one) => !one.reached)
            .map((one) => one.from)
            .join(', ')}`;
    return [
      about(
        'problem',
        voter.name,
        'reachability',
        `cannot be reached from here${nor}: ${failureText(poll.failure)}`,
        poll.failure.kind === 'auth'
          ? `that server runs, but rejects the user or password: correct user and password in its conninfo in pgkeeper.${voter.kind}_info (docs/planned-work.md, "Changing a password or an address"), or pg_hba.conf there`
          : `start that server, if it is down; if it has moved, its conninfo in pgkeeper.${voter.kind}_info must point to the new address`,
      ),
    ];
  });
}

function versionFindings(facts: readonly ServerFacts[]): readonly Finding[] {
  const versions = [...new Set(facts.map((one) => one.versionNum))];
  if (versions.length < 2) return [];
  const list = facts.map((one) => `${one.name} ${one.version}`).join(', ');
  return [
    about(
      'warning',
      null,
      'version',
      `the servers have different versions: ${list}`,
      'install the same minor version everywhere',
    ),
  ];
}

/** Each standby must stream from the current master, and no two under the same name. */
function streamingFindings(cluster: ClusterPoll, facts: readonly ServerFacts[]): readonly Finding[] {
  const master = facts.find((one) => one.name === cluster.registry.master && !one.inRecovery);
  if (master === undefined) return [];
  const found: Finding[] = [];
  for (const { voter, poll } of cluster.nodes) {
    if (voter.kind !== 'node' || voter.name === master.name || poll.kind === 'silent') continue;
    const rows = master.streaming.filter((row) => row.name === voter.name);
    if (rows.length > 1)
      found.push(
        about(
          'problem',
          voter.name,
          'application_name',
          `${rows.length} servers stream from ${master.name} as "${voter.name}"`,
          'give each standby a unique application_name in primary_conninfo',
        ),
      );
    if (rows.length === 1 && rows[0]?.state === 'streaming') continue;
    const standby = facts.find((one) => one.name === voter.name);
    const byLimit = standby === undefined ? null : pausedByLimit(standby, master);
    if (rows.length <= 1)
      found.push(
        about(
          'problem',
          voter.name,
          'streaming',
          rows.length === 0
            ? `does not stream from ${master.name} under its name`
            : `is connected to ${master.name} but does not stream yet (${rows[0]?.state ?? 'state hidden'})`,
          byLimit?.mend ??
            replayObstacles(cluster).find(({ node }) => node === voter.name)?.mend ??
            `on ${voter.name}: see its log, and primary_conninfo with application_name=${voter.name}`,
        ),
      );
  }
  return found;
}

/** pg_keeper.node_name of each server must be its registered name. */
function nameFindings(cluster: ClusterPoll): readonly Finding[] {
  return cluster.nodes.flatMap((node) => {
    const poll = answered(node);
    const { name, kind } = node.voter;
    if (poll === null || kind !== 'node' || poll.observation.nodeName === name) return [];
    const mend = `in postgresql.conf of ${name}: pg_keeper.node_name = '${name.replaceAll("'", "''")}'; then SELECT pg_reload_conf();`;
    return poll.observation.nodeName === null
      ? [
          about(
            'warning',
            name,
            'node_name',
            'pg_keeper.node_name is not set in its configuration files; its worker must get it as --node-name',
            mend,
          ),
        ]
      : [
          about(
            'problem',
            name,
            'node_name',
            `pg_keeper.node_name is '${poll.observation.nodeName}' there, but it is registered as "${name}"`,
            cluster.nodes.some(({ voter }) => voter.name === poll.observation.nodeName)
              ? `its conninfo leads to the server of ${poll.observation.nodeName}: correct it in pgkeeper.node_info; if it does not, ${mend}`
              : mend,
          ),
        ];
  });
}

/** No decision compares clocks. An offset only distorts the times in logs and events. */
const clockToleranceMs = 1000;

function clockFindings(cluster: ClusterPoll): readonly Finding[] {
  return cluster.nodes.flatMap(({ voter, poll }) => {
    if (poll.kind !== 'answered') return [];
    const surelyMs = Math.abs(poll.clockOffsetMs) - poll.roundTripMs / 2;
    if (surelyMs <= clockToleranceMs) return [];
    const direction = poll.clockOffsetMs > 0 ? 'ahead of' : 'behind';
    const by = formatDuration(Math.round(Math.abs(poll.clockOffsetMs)));
    return [
      about(
        'warning',
        voter.name,
        'clock',
        `its clock is ${by} ${direction} this host's; this affects only the times in events`,
        'run a time service (chrony, systemd-timesyncd) on every host',
      ),
    ];
  });
}

function reachFindings(cluster: ClusterPoll, reach: readonly Reach[]): readonly Finding[] {
  const silent = new Set(
    cluster.nodes.flatMap(({ voter, poll }) => (poll.kind === 'silent' ? [voter.name] : [])),
  );
  // silentFindings reports the servers that this host cannot reach either.
  const lost = reach.filter((one) => !one.reached && !silent.has(one.to));
  if (lost.length === 0)
    return reach.length === 0 || silent.size > 0
      ? []
      : [about('ok', null, 'reachability', 'every node can connect to every other node')];
  return lost.map(({ from, to, problem }) =>
    about(
      'problem',
      from,
      'reachability',
      `does not reach ${to} with the conninfo registered for ${to}${problem === null ? '' : ` (${problem})`}`,
      `on the host of ${from}: psql with that conninfo shows why (network, listen_addresses, pg_hba.conf of ${to}, password, postgresql-contrib)`,
    ),
  );
}
