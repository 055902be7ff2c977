/**
 * `pgkeeper switchover --dry-run`: polls the cluster and runs the checks that the master's worker would run.
 * It changes nothing.
 */

import type { ConnectionOptions } from '../../../cluster/connection/connection-options.js';
import { conninfoOf } from '../../../cluster/connection/connection-options.js';
import { type Session, withSession } from '../../../cluster/connection/session.js';
import { warningText } from '../../../cluster/diagnosis/finding.js';
import { lossesOf } from '../../../cluster/diagnosis/moves/losses.js';
import type { DryRun } from '../../../cluster/diagnosis/moves/switchover.js';
import { predictSwitchover } from '../../../cluster/diagnosis/moves/switchover.js';
import { type ClusterPoll, pollCluster, workerStateOf } from '../../../cluster/polls/cluster-poll.js';
import { pollMoveFacts } from '../../../cluster/polls/move-facts.js';
import { isRefusal, onMaster } from '../../../cluster/polls/on-master.js';
import { pollPools } from '../../../cluster/polls/pool-poll.js';
import { fileMistakeSql } from '../../../cluster/polls/server-facts.js';
import { masterStartWarnings } from '../../../cluster/requests/next-start.js';
import { isOnlyCutOff, pollAfterProxyChange } from '../../../cluster/requests/proxy-change.js';
import { pollAfterWorkerStart } from '../../../cluster/requests/starting-workers.js';
import { controlLayoutOf } from '../../../core/formats/postgres-versions.js';
import { UnknownFormat } from '../../../core/formats/unknown-format.js';
import type { Registry } from '../../../core/model/types.js';
import { mayReadFileSettingsSql } from '../../../postgres/client/file-settings.js';
import { type ExitCode, exitCodes, refused, wrongUsage } from '../../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../../terminal/output.js';
import { unknownNode } from '../../../terminal/unknown-node.js';
import { lossConsent, lossRefusal } from './losses.js';
import { poolWarnings } from './pools.js';

export interface SwitchoverOptions extends ConnectionOptions {
  readonly json?: boolean;
  readonly candidate?: string;
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly acceptDataLoss?: boolean;
  readonly timeout: string;
}

/** Polls the cluster, once the workers that the switchover needs have had the time to start. */
export function awaitWorkers(session: Session, target: string | null): Promise<ClusterPoll | null> {
  const hasStandby = (cluster: ClusterPoll): boolean =>
    cluster.nodes.some(({ voter }) => workerStateOf(cluster, voter.name)?.name === 'standby:connected');
  return pollAfterWorkerStart(
    () => pollCluster(session),
    (name, cluster) =>
      name === cluster.registry.master || (target === null ? !hasStandby(cluster) : name === target),
  );
}

export async function dryRunSwitchover(target: string | null, options: SwitchoverOptions): Promise<ExitCode> {
  const poll = async (session: Session) => ({
    cluster: await pollAfterProxyChange(
      () => awaitWorkers(session, target),
      (cluster) => options.force !== true && isOnlyCutOff(cluster, target),
    ),
    conninfo: session.conninfo,
    obstacles: [await unreadableControlFile(session), await configurationError(session)],
  });
  // A dry run only reads, so it also serves a role that cannot log in on the master.
  const { cluster, conninfo, obstacles } = await onMaster(conninfoOf(options), poll).catch(
    (error: unknown) => {
      if (!isRefusal(error)) throw error;
      printStderr(
        'warning: checking from this standby; the switchover itself needs a connection to the master',
      );
      return withSession(conninfoOf(options), poll);
    },
  );
  if (cluster === null)
    throw refused('no node is registered', ['On the master: pgkeeper add-node NAME CONNINFO']);
  if (target !== null) refuseTarget(cluster.registry, target);
  const pools = await pollPools(conninfo);
  const judged = predictSwitchover(cluster, target, options.force);
  const losses = lossesOf(await pollMoveFacts(cluster), judged.target);
  if (options.acceptDataLoss !== true && losses.some(({ needsConsent }) => needsConsent))
    obstacles.push(`${lossRefusal}. ${lossConsent}`);
  const further = [
    ...pools.filter(({ isStopped }) => !isStopped),
    ...obstacles.flatMap((text) => (text === null ? [] : [{ ok: false, text }])),
  ];
  const result: DryRun = {
    ...judged,
    would_be_done: judged.would_be_done && further.every(({ ok }) => ok),
    checks: [...judged.checks, ...further.map(({ ok, text }) => ({ ok, text, node: null }))],
  };
  const warnings = [
    ...losses.map(warningText),
    ...(result.would_be_done ? await masterStartWarnings(cluster, conninfo) : []),
    ...(await poolWarnings(pools, conninfo)),
  ];
  if (options.json === true) printJson({ ...result, ...(warnings.length === 0 ? {} : { warnings }) });
  else {
    for (const { node, ok, text } of result.checks)
      print(`${ok ? 'ok  ' : 'NOT '} ${node === null ? '' : `[${node}] `}${text}`);
    for (const warning of warnings) print(`warning: ${warning}`);
    print(result.would_be_done ? `would hand over to ${result.target}` : 'would be refused');
  }
  return result.would_be_done ? exitCodes.done : exitCodes.refused;
}

/** Why the master's worker cannot read pg_control, or null. All nodes have the same format. */
async function unreadableControlFile({ client }: Session): Promise<string | null> {
  const { rows } = await client.query<{ format: number }>(
    'select pg_control_version as format from pg_control_system()',
  );
  const unknown = rows.find(({ format }) => controlLayoutOf(format) === null);
  return unknown === undefined ? null : new UnknownFormat('pg_control', String(unknown.format)).message;
}

/** The master's worker refuses while its files have an error. Null also on a standby, and for a role that may not read them. */
async function configurationError({ client }: Session): Promise<string | null> {
  const access = await client.query(`select where not pg_is_in_recovery() and ${mayReadFileSettingsSql}`);
  if (access.rows.length === 0) return null;
  const [row] = (await client.query<{ mistake: string }>(fileMistakeSql)).rows;
  return row === undefined ? null : `the master's configuration files contain an error: ${row.mistake}`;
}

/** Refuses the same targets as pgkeeper.switchover() does. */
function refuseTarget(registry: Registry, target: string): void {
  if (!registry.nodes.some(({ kind, name }) => kind === 'node' && name === target))
    throw unknownNode(registry, target);
  if (registry.master === target)
    throw wrongUsage(`${target} is the master already`, [
      'Name a standby, or leave out the name to get the best one.',
    ]);
}
