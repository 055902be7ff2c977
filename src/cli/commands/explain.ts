/**
 * `pgkeeper explain`: which node would be promoted now and why, what blocks it, and how long the outage would
 * be.
 */

import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { type Advice, type WithMendKey, warningText, withMendKey } from '../../cluster/diagnosis/finding.js';
import type { Forecast } from '../../cluster/diagnosis/forecast/forecast.js';
import { outageLines } from '../../cluster/diagnosis/forecast/outage.js';
import { pollFollowing } from '../../cluster/polls/following-probe.js';
import { pollMoveFacts } from '../../cluster/polls/move-facts.js';
import { pollFromAnywhere, printNotes } from '../../cluster/polls/server-down.js';
import type { Diagnosis } from '../../diagnosis/diagnose.js';
import { diagnose, findingsFor } from '../../diagnosis/diagnose.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { print, printJson } from '../../terminal/output.js';
import { wrapped } from '../../terminal/wrapped.js';
import { formatBytes } from '../../text/bytes.js';

export interface ExplainOptions extends ConnectionOptions {
  readonly json?: boolean;
}

export async function runExplain(options: ExplainOptions): Promise<ExitCode> {
  const { cluster, notes } = await pollFromAnywhere(conninfoOf(options));
  printNotes(notes);
  if (cluster === null)
    throw new CommandFailure(exitCodes.failed, 'no node is registered, so there is nothing to promote', [
      'On the master: pgkeeper add-node NAME CONNINFO',
    ]);
  const [following, moveFacts] = await Promise.all([pollFollowing(cluster, null), pollMoveFacts(cluster)]);
  const forecast = explanationOf(diagnose({ cluster, following, moveFacts }));
  if (options.json === true) printJson(forecast);
  else print(formatLines(forecast).join('\n'));
  return notes.length === 0 ? exitCodes.done : exitCodes.cannotConnect;
}

/** The shape of `pgkeeper explain --json`. Users rely on it: never rename or remove a key. */
export interface Explanation
  extends Omit<Forecast, 'blockers' | 'firstWithoutObstacles' | 'obstacles' | 'lagging' | 'stale'> {
  readonly obstacles: readonly WithMendKey<Forecast['obstacles'][number]>[];
  readonly stale: WithMendKey<Advice> | null;
  readonly lagging: WithMendKey<Advice> | null;
  readonly blocked_by: readonly string[];
  readonly warnings: readonly string[];
}

export function explanationOf(diagnosis: Diagnosis): Explanation {
  const { forecast } = diagnosis;
  return {
    epoch: forecast.epoch,
    master: forecast.master,
    master_alive: forecast.master_alive,
    can_fail_over: forecast.can_fail_over,
    reason: forecast.reason,
    would_promote: forecast.would_promote,
    why: forecast.why,
    places: forecast.places,
    blocked_by: forecast.blockers.map(({ text }) => text),
    way_out: forecast.way_out,
    obstacles: forecast.obstacles.map(withMendKey),
    lagging: forecast.lagging && withMendKey(forecast.lagging),
    stale: forecast.stale && withMendKey(forecast.stale),
    votes: forecast.votes,
    commits: forecast.commits,
    outage: forecast.outage,
    unknown: forecast.unknown,
    warnings: findingsFor('explain', diagnosis).map(warningText),
  };
}

export function formatLines(forecast: Explanation): readonly string[] {
  if (forecast.unknown.length > 0)
    return [
      item(`The last known master is ${forecast.master} (epoch ${forecast.epoch}), and ${forecast.reason}.`),
    ];
  return [
    ...headline(forecast),
    '',
    ...forecast.places.map(
      ({ name, place, reason }) =>
        ` ${item(`${place ?? '-'}  ${name}: ${place === null ? 'not promoted, ' : ''}${reason}`)}`,
    ),
    '',
    ...requirements(forecast).map(item),
    // While there is a master, nothing is blocked yet.
    ...forecast.blocked_by.map((block) =>
      item(`${forecast.master_alive ? 'Would be blocked' : 'Blocked'}: ${block}.`),
    ),
    ...(forecast.way_out?.split('\n') ?? []).map((step) => item(`Fix: ${sentence(step)}`)),
    ...forecast.warnings
      .filter((warning) => !forecast.blocked_by.some((block) => warning.startsWith(block)))
      .map((warning) => item(`Warning: ${sentence(warning)}`)),
    ...outageText(forecast),
  ];
}

/** An estimate of the outage makes sense only if a node can be promoted. */
function outageText({ outage, would_promote: next, can_fail_over: works }: Explanation): readonly string[] {
  if (next === null) return ['Outage: until a node can be promoted.'];
  if (outage === null || works === false) return [];
  return ['Outage:', ...outageLines(outage).map((line) => `  ${wrapped(line, '  ')}`)];
}

/** No full stop follows an SQL statement, so that it can be copied. */
function sentence(text: string): string {
  return text.endsWith(';') ? text : `${text}.`;
}

function item(text: string): string {
  return wrapped(text, '    ');
}

function headline(forecast: Explanation): readonly string[] {
  const { master, epoch, master_alive: alive, would_promote: next, why } = forecast;
  const now = alive
    ? `The master is ${master} (epoch ${epoch}). If it failed now,`
    : `The last master, ${master ?? 'unknown'} (epoch ${epoch}), is unreachable or is now a standby.`;
  if (next === null) return [item(`${now} ${alive ? 'no node would' : 'No node can'} be promoted.`)];
  const isUnknown = forecast.can_fail_over === null;
  const outlook = isUnknown ? 'would stand for election' : 'would be promoted';
  return [
    item(`${now} ${next} ${alive ? outlook : 'is next to be promoted'}: ${why}.`),
    ...(isUnknown ? [item(`But ${forecast.reason}.`)] : []),
    ...(forecast.can_fail_over === false ? ['But clients could not write there.'] : []),
  ];
}

/** A node with an obstacle is named, not counted as missing: low counts would suggest that it is down. */
function requirements(forecast: Explanation): readonly string[] {
  const { votes, obstacles } = forecast;
  const needed = new Set(obstacles.filter(({ blocks }) => blocks).map(({ node }) => node));
  const available = (count: number): string => (needed.size === 0 ? `, ${count} available` : '');
  return [
    `Votes: ${votes.needed} of ${votes.voters} needed${available(votes.reachable)}.`,
    `Acknowledged commits: ${commitsText(forecast)}${forecast.commits.sync === 'on' ? available(forecast.commits.present) : ''}.`,
    ...durabilityLines(forecast),
    ...(needed.size === 0 ? [] : [`The election depends on ${[...needed].join(', ')}.`]),
  ];
}

function durabilityLines({ commits }: Explanation): readonly string[] {
  const { sync, sync_mode: mode, max_failover_lag_bytes: limit } = commits;
  if (sync !== 'off')
    return mode === 'strict' ? ['sync_mode is strict: without a synchronous standby, commits wait.'] : [];
  return limit === null
    ? []
    : [
        `max_failover_lag is ${formatBytes(limit)}: a node that is further behind is not promoted automatically.`,
      ];
}

function commitsText({ commits, master, master_alive: isAlive, votes }: Explanation): string {
  const { sync, members, needed, must_be_present: must } = commits;
  if (sync === 'off')
    return 'synchronous replication is off, so commits that only the master has would be lost';
  if (sync === 'degraded')
    return `synchronous replication is degraded: until a synchronous standby is back, only ${master ?? 'the last master'} has all of them`;
  // The master of two nodes needs no vote of the standby to go on alone.
  const unless =
    !isAlive && votes.reachable < votes.needed && votes.voters === 2
      ? `, unless ${master} has gone on alone, which cannot be known here`
      : '';
  return `every commit is on at least ${needed} of ${members.join(', ')}${unless}. Of these nodes: ${must} needed`;
}
