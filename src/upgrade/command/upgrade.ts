/**
 * `pgkeeper upgrade`: a major upgrade of the whole cluster. The command has every host checked, asks the master's
 * worker to begin, and shows the progress. The workers do the rest, also if the command ends.
 */

import { conninfoOf } from '../../cluster/connection/connection-options.js';
import { ConnectionFailure, type Session, withSession } from '../../cluster/connection/session.js';
import { type ClusterPoll, nodeOf } from '../../cluster/polls/cluster-poll.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { beginChange } from '../../cluster/requests/node-answers.js';
import { newToken } from '../../cluster/requests/node-sessions.js';
import { pollSettled } from '../../cluster/requests/settled-poll.js';
import { serverMajorSql } from '../../core/formats/postgres-versions.js';
import { pauseOf } from '../../core/model/plan.js';
import { pollUntil } from '../../poll-until.js';
import { withClient } from '../../postgres/client/connect.js';
import { unavailableBy } from '../../postgres/client/optional-objects.js';
import { queryRows, storeChanges } from '../../postgres/registry/cluster-settings.js';
import * as table from '../../postgres/registry/upgrade.js';
import { sendRequest } from '../../postgres/reports/restart-request.js';
import { restartLockClass } from '../../postgres/voting/operator-lock.js';
import { conninfoOfServer, findDataDirectory } from '../../process/data-directory.js';
import { findInstallation } from '../../process/find-postgres.js';
import type { Upgrade } from '../../process/upgrade-journal.js';
import { shellWord } from '../../terminal/command-advice.js';
import { confirm, refuseWithoutTerminal } from '../../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { counted, print, printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { truncateMessages } from '../host/host-report.js';
import { abortHere, askMasterToAbort } from './abort.js';
import { type Inspection, inspectCluster } from './inspect.js';
import { newBinOf, refuseBadOptions, type UpgradeOptions } from './options.js';
import { commandSession, findUnderWay, journalOn, type UnderWay } from './under-way.js';
import { type Ending, Watch } from './watch.js';

export async function runUpgrade(options: UpgradeOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  refuseBadOptions(options);
  const given = conninfoOf(options);
  const { dataDirectory } = options;
  const conninfo =
    dataDirectory === undefined ? given : conninfoOfServer(findDataDirectory(dataDirectory), given);
  const underWay = await findUnderWay(options, conninfo);
  if (options.abort === true) return abort(underWay, conninfo, options);
  const newBin = newBinOf({ ...underWay?.journal.upgrade.plan, ...options });
  if (underWay !== null) {
    const { upgrade } = underWay.journal;
    const text = `the upgrade to PostgreSQL ${upgrade.toMajor} is under way`;
    if (options.check === true || options.dryRun === true || newBin !== upgrade.plan.newBin)
      throw refused(text, [
        `To wait for it, run pgkeeper upgrade --new-bin ${shellWord(upgrade.plan.newBin)}`,
      ]);
    printStderr(text);
    await retryArchive(upgrade, options);
    const ending = await new Watch(upgrade).untilEnd(timeoutMs);
    if (ending.kind === 'upgraded') return report(upgrade, ending, options);
    printStderr(`that upgrade was aborted: ${ending.reason}; beginning again`);
  }
  const begun = await onMaster(conninfo, (session) => begin(session, { ...options, newBin })).catch(
    withLocalHint,
  );
  if (typeof begun === 'number') return begun;
  return report(begun, await new Watch(begun).untilEnd(timeoutMs), options);
}

function withLocalHint(error: unknown): never {
  if (!(error instanceof ConnectionFailure) || error.kind === 'auth') throw error;
  const hint = 'If an upgrade is under way, run this on the host of a node; -D names its data directory.';
  throw new CommandFailure(error.exitCode, error.message, [...error.hints, hint]);
}

/** Returns the upgrade when the master's worker has taken it, or else the exit code. */
async function begin(
  session: Session,
  options: UpgradeOptions & { readonly newBin: string },
): Promise<Upgrade | ExitCode> {
  const { client } = session;
  const cluster = await pollSettled(session);
  if (cluster === null) throw refused('no node is registered', ['Upgrade a single server with pg_upgrade.']);
  if (await isCurrent(session, options)) return exitCodes.done;
  await table.readUpgrade(client).catch((error: unknown) => {
    throw new CommandFailure(exitCodes.failed, unavailableBy(error, 'pgkeeper.upgrade').message);
  });
  await beginChange(session, cluster, 'upgrade');
  if ((await queryRows(client, `select where pg_try_advisory_lock(${restartLockClass}, 0)`)).length === 0)
    throw refused('pgkeeper restart is running in this cluster', ['Try again when it has ended.']);
  if (options.yes !== true && options.check !== true && options.dryRun !== true) refuseWithoutTerminal();
  const id = newToken();
  try {
    printStderr('checking every host');
    const found = await inspectCluster(session, cluster, id, options);
    const exitCode = showPlan(cluster, found, options);
    if (exitCode === null && options.yes !== true) await confirm('upgrade');
    if (exitCode === null) {
      await table.replacePlan(client, id, {
        ...found.plan,
        isConfirmed: true,
        warnings: truncateMessages(found.warnings),
      });
      return await handToWorker(session, cluster, id);
    }
    await table.forgetUpgrade(client, id);
    return exitCode;
  } catch (error) {
    // The master's worker does not stop its server without this row.
    await table.forgetUpgrade(client, id).catch(() => undefined);
    throw error;
  }
}

/** A second run after a finished upgrade has nothing to do. */
async function isCurrent(
  { client }: Session,
  options: UpgradeOptions & { readonly newBin: string },
): Promise<boolean> {
  const target = findInstallation(options.newBin);
  const sql = `select from pgkeeper.events where code = 'upgraded' and details ->> 'to' = $1
    and ${serverMajorSql}::text = $1`;
  if (target === null || (await queryRows(client, sql, [String(target.major)])).length === 0) return false;
  if (options.json === true) printJson({ state: 'current', to: target.major });
  else print(`the cluster has been upgraded to PostgreSQL ${target.major} already`);
  return true;
}

/** Returns the exit code if the command ends here. */
function showPlan(
  { registry, replicas = [] }: ClusterPoll,
  found: Inspection,
  options: UpgradeOptions,
): ExitCode | null {
  const { from, to, problems, plan } = found;
  const { master } = registry;
  const namesOf = (kind: string): readonly string[] =>
    registry.nodes.filter((one) => one.kind === kind).map(({ name }) => name);
  const standbys = [
    ...namesOf('node').filter((name) => name !== master),
    ...replicas.map(({ voter }) => voter.name),
  ];
  const witnesses = namesOf('witness');
  const warnings = [
    ...found.warnings,
    ...(plan.copy && registry.syncWished > 0
      ? ['until a standby is copied, commits are on one server only; with sync_mode = strict they wait']
      : []),
  ];
  const linked = plan.copy ? [] : standbys.filter((name) => !found.unlinkable.includes(name));
  const steps = [
    `this upgrades ${master} from PostgreSQL ${from} to ${to}; clients cannot write while pg_upgrade runs`,
    linked.length > 0 ? `  ${linked.join(', ')}: upgraded by links, without a copy` : [],
    plan.copy && standbys.length > 0 ? `  ${standbys.join(', ')}: copied from the new master` : [],
    witnesses.length > 0 ? `  ${witnesses.join(', ')}: a witness keeps its version and its vote` : [],
    '  --abort can go back until pg_upgrade has ended and every standby has stopped; after that, only a backup can',
  ];
  if (problems.length === 0) for (const line of steps.flat()) printStderr(line);
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  for (const problem of problems) printStderr(`problem: ${problem}`);
  if (problems.length === 0 && options.check !== true && options.dryRun !== true) return null;
  const state = problems.length > 0 ? 'refused' : 'planned';
  const majors = { from: Number.parseInt(from, 10), to: to === null ? null : Number.parseInt(to, 10) };
  if (options.json === true) printJson({ state, ...majors, master, standbys, witnesses, problems, warnings });
  else
    print(
      `${problems.length > 0 ? counted(problems.length, 'problem') : 'the cluster can be upgraded'}; nothing was changed`,
    );
  return problems.length > 0 ? exitCodes.refused : exitCodes.done;
}

const takeTimeoutMs = 120_000;

async function handToWorker({ client }: Session, cluster: ClusterPoll, id: string): Promise<Upgrade> {
  const { master } = cluster.registry;
  const conninfo = nodeOf(cluster, master)?.voter.conninfo ?? '';
  printStderr(`${master} creates the new cluster`);
  return withClient(conninfo, commandSession, async (request) => {
    await sendRequest(request, { kind: 'upgrade-begin', token: id });
    const upgrade = await pollUntil({ everyMs: 50, timeoutMs: takeTimeoutMs }, async () => {
      const journal = await journalOn(conninfo);
      if (journal?.upgrade.id === id) return journal.upgrade;
      const [aborted] = await table.readUpgradeEvents(client, id);
      if (aborted !== undefined)
        throw new CommandFailure(exitCodes.failed, `${aborted.sentence}; nothing was changed`);
      return null;
    });
    if (upgrade !== null) return upgrade;
    throw new CommandFailure(
      exitCodes.timeout,
      `the worker of ${master} has not begun the upgrade; nothing was changed`,
    );
  });
}

/** Makes the master's worker repeat a step that has failed, with the commands that are given now. */
async function retryArchive(
  { id, members }: Upgrade,
  { keepArchive, archiveCommand }: UpgradeOptions,
): Promise<void> {
  const retry = (conninfo: string): Promise<void> =>
    withClient(conninfo, commandSession, async (client) => {
      const row = await table.readUpgrade(client);
      if (row?.id !== id || row.problem === null) return;
      await table.commitLocally(client);
      if (keepArchive !== undefined) await table.replacePlan(client, id, { ...row.plan, keepArchive });
      if (archiveCommand !== undefined) await storeChanges(client, { archive_command: archiveCommand });
      await table.storeProblem(client, id, null);
    });
  // Only the master accepts the change.
  await Promise.allSettled(members.map(({ conninfo }) => retry(conninfo)));
}

function report(
  { fromMajor: from, toMajor: to, members, master: former, plan }: Upgrade,
  ending: Ending,
  options: UpgradeOptions,
): ExitCode {
  const { master } = ending.cluster.registry;
  const paused = pauseOf(ending.cluster.registry) !== null;
  if (paused) printStderr('warning: the cluster is still paused; to switch failover on, run pgkeeper resume');
  if (ending.kind === 'aborted') {
    if (options.json === true)
      printJson({ state: 'aborted', from, to, master, reason: ending.reason, paused });
    const text = `the upgrade was aborted, and the cluster runs PostgreSQL ${from} again`;
    if (options.abort !== true) throw new CommandFailure(exitCodes.failed, `${text}: ${ending.reason}`);
    if (options.json !== true) print(text);
    return exitCodes.done;
  }
  const linked = (ending.events[0]?.details['linked'] ?? []) as readonly string[];
  const copied = members.map(({ name }) => name).filter((name) => name !== former && !linked.includes(name));
  const failures = ending.events.filter(({ code }) => code !== 'upgraded').map(({ sentence }) => sentence);
  const ofCheck = plan.warnings ?? [];
  const isNew = (warning: string): boolean => !ofCheck.some((known) => known.endsWith(warning));
  const warnings = [...ofCheck, ...failures.filter(isNew)];
  if (warnings.length > 0) printStderr('left for you to do, or to know:');
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  if (options.json === true)
    printJson({ state: 'upgraded', from, to, master, linked, copied, paused, warnings });
  else print(`the cluster runs PostgreSQL ${to}; the master is ${master}`);
  printStderr(
    'Take a base backup now: no older backup can be recovered past this upgrade. If pg_keeper.backup_command is set, the master does that.',
  );
  return exitCodes.done;
}

async function abort(
  underWay: UnderWay | null,
  conninfo: string,
  options: UpgradeOptions,
): Promise<ExitCode> {
  if (underWay === null) {
    const sql = `select ${serverMajorSql} as major`;
    const [server] = await withSession(conninfo, ({ client }) =>
      queryRows<{ major: number }>(client, sql),
    ).catch(withLocalHint);
    const target = options.newBin === undefined ? null : findInstallation(options.newBin);
    if (target !== null && target.major === server?.major)
      throw refused(`it is too late to abort: the cluster runs PostgreSQL ${target.major}`);
    if (options.json === true) printJson({ state: 'current', to: server?.major });
    else print(`no upgrade is under way; the cluster runs PostgreSQL ${server?.major}`);
    return exitCodes.done;
  }
  const { upgrade } = underWay.journal;
  if (await askMasterToAbort(underWay))
    return report(upgrade, await new Watch(upgrade).untilEnd(parseTimeout(options)), options);
  const node = await abortHere(underWay, options.masterIsDown === true);
  if (options.json === true)
    printJson({
      state: 'aborted',
      from: upgrade.fromMajor,
      to: upgrade.toMajor,
      master: null,
      node,
      paused: true,
    });
  else print(`${node} runs PostgreSQL ${upgrade.fromMajor} again, and the cluster is paused`);
  printStderr(
    'Run this on each other host too. Then run pgkeeper resume on a standby, which elects a master.',
  );
  return exitCodes.done;
}
