/**
 * `pgkeeper uninstall`: takes pgkeeper off one host and leaves working replication. The node leaves the
 * cluster before its worker stops. In the other order, the guard would kill a master.
 */

import { dirname, join, resolve } from 'node:path';
import type { Session } from '../../cluster/connection/session.js';
import { leavingWarnings, uninstallWarnings } from '../../cluster/diagnosis/subjects/frozen-slots.js';
import { tryLogicalPoll } from '../../cluster/polls/logical-poll.js';
import { keywordOf } from '../../core/formats/conninfo.js';
import { noArchiveFile } from '../../core/formats/restore-command.js';
import { editFile, withoutBlock } from '../../host/machine/marked-block.js';
import { isRoot, ownerFor } from '../../host/machine/owner.js';
import { dryRunEnd, runStepsAs, type Step, showPlan } from '../../host/machine/plan.js';
import { removeFromAutoConf } from '../../host/machine/server-settings.js';
import { type Login, withSuperuser } from '../../host/machine/superuser.js';
import { removeGuardFromFiles } from '../../host/node/archive-guard.js';
import { removeGateFromFiles } from '../../host/node/gate-setting.js';
import { directoryAt, hbaFileOf, isRunning } from '../../host/node/local-server.js';
import {
  bypassedUnit,
  type InstalledServices,
  installedServices,
  removeServices,
  systemctl,
} from '../../host/units/services.js';
import { disarmGate } from '../../postgres/voting/gate-link.js';
import { asRoot, asRootAsync } from '../../process/change-user.js';
import { lastValue } from '../../process/configuration-file.js';
import { closeCommand, describeCopy, findOperatorsCopy } from '../../process/copy/restore-copy.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { resolveDataPath } from '../../process/data-directory.js';
import { removeEntry } from '../../process/files/durable.js';
import { namesGate, preloadSetting } from '../../process/gate-library.js';
import { guardAnswers } from '../../process/guard/guard-probe.js';
import { readPatroniConfig, superuserOf } from '../../process/managers/patroni-config.js';
import { reloadBySignal } from '../../process/reload.js';
import { workerPid, workerRuns } from '../../process/single-worker.js';
import { filesWhere } from '../../process/worker-files.js';
import { keepAsPlainSettings } from '../../settings/cluster/plain-settings.js';
import { withoutSharedMarks } from '../../settings/hba/shared-block.js';
import { confirm } from '../../terminal/confirmation.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { programLeftovers } from './installed-programs.js';
import { leavingSteps, type Membership, readMembership, resetReplication, waitOrFail } from './leaving.js';
import { poolLeftovers, savedRegistryIn, saveRegistry, witnessLeftovers } from './saved-registry.js';
import { unarchivedWalNotes } from './unarchived-wal.js';

export interface UninstallOptions {
  readonly dataDirectory: string;
  readonly username?: string;
  readonly patroniConfig?: string;
  readonly dbname?: string;
  readonly yes?: boolean;
  readonly timeout: string;
  readonly dryRun?: boolean;
  readonly json?: boolean;
}

export async function runUninstall(options: UninstallOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const owner = ownerFor(resolveDataPath(resolve(options.dataDirectory)));
  const directory = directoryAt(options.dataDirectory);
  if (!isRunning(directory.path))
    throw refused(`the server in ${directory.path} does not run`, [
      'Start it first. To remove a node that is gone for good, run pgkeeper del-node on another one.',
    ]);
  const services = installedServices(directory.path);
  if (services.files.length > 0 && !isRoot())
    throw refused("only root can remove the worker's unit", ['Run this with sudo.']);
  const configured = keywordOf(lastValue(directory.contents.entries, 'pg_keeper.conninfo') ?? '', 'dbname');
  const fallback =
    options.patroniConfig === undefined
      ? undefined
      : superuserOf(readPatroniConfig(options.patroniConfig, new Map()));
  const login = { owner, fallback, username: options.username, dbname: options.dbname ?? configured };
  return withRegistrySession(directory, login, async (session) => {
    const membership = await readMembership(session);
    const leaving = await leavingSteps({ session, membership, owner, directory, timeoutMs });
    const saved = leaving.some(({ removesRegistry }) => removesRegistry)
      ? savedRegistryIn(directory.path)
      : null;
    const inCluster =
      saved === null
        ? []
        : [...(await witnessLeftovers(session.client)), ...(await poolLeftovers(session.client))];
    const leftovers = [...inCluster, ...programLeftovers()];
    const save = (path: string): Step => ({
      text: `save the registry and its events in ${path}`,
      run: () => saveRegistry(session.client, owner, path),
    });
    const steps = [
      ...(saved === null ? [] : [save(saved)]),
      ...leaving.map((step) => (membership.isStandby ? withoutWorker(step, services) : step)),
      ...localSteps(session, membership, directory, services, timeoutMs),
    ];
    const endsCluster = !membership.isStandby && membership.isRegistered && membership.others.length > 0;
    const unit =
      services.workers.length > 0 ? await bypassedUnit(directory.path, directory.configFile) : null;
    const logical = await tryLogicalPoll(session.client);
    const others = membership.others.map(({ name }) => name);
    const copy = await findOperatorsCopy(directory.path);
    const notes = [
      ...(copy === null
        ? []
        : [`${describeCopy(copy)}, and stays until you run: ${closeCommand(directory.path)}`]),
      ...(await unarchivedWalNotes(directory.path, membership.name)),
      ...(endsCluster ? [clusterNote(membership)] : []),
      ...(options.dryRun === true ? leftovers : []),
      ...(unit === null ? [] : [unitNote(unit)]),
      ...(membership.isStandby ? uninstallWarnings(logical) : leavingWarnings(logical, others)),
    ];
    const asks = endsCluster && options.yes !== true && process.stdin.isTTY;
    showPlan(`Plan for the server in ${directory.path}:`, asks || options.dryRun ? steps : [], notes);
    if (options.dryRun !== true) {
      if (asks) await confirm(membership.name);
      await runStepsAs(owner, steps);
    }
    if (options.json === true)
      printJson({
        dataDirectory: directory.path,
        plan: steps.map(({ text }) => text),
        savedRegistry: saved,
        leftovers,
        dryRun: options.dryRun === true,
      });
    printStderr(options.dryRun === true ? dryRunEnd : await endText(session, membership));
    if (options.dryRun !== true) {
      if (saved !== null) printStderr(`The registry and its events are saved in ${saved}.`);
      for (const text of leftovers) printStderr(`note: ${text}`);
    }
    return exitCodes.done;
  });
}

/** A worker that finds its node removed would alert the operator. It runs again if the step fails. */
function withoutWorker(step: Step, { workers }: InstalledServices): Step {
  if (workers.length === 0) return step;
  const run = async (): Promise<void> => {
    await systemctl('stop', ...workers);
    try {
      await step.run();
    } catch (error) {
      await systemctl('start', ...workers);
      throw error;
    }
  };
  return { ...step, run };
}

/** Without -d or a configured database, the registry is in the database to which the worker is connected. */
async function withRegistrySession<T>(
  directory: DataDirectory,
  login: Omit<Login, 'dbname'> & { readonly dbname: string | undefined },
  work: (session: Session) => Promise<T>,
): Promise<T> {
  const sql = "select datname from pg_stat_activity where application_name like 'pgk %' limit 1";
  const ofWorker = async ({ client }: Session): Promise<string> =>
    (await client.query(sql)).rows[0]?.datname ?? 'postgres';
  const dbname = login.dbname ?? (await withSuperuser(directory, { ...login, dbname: 'postgres' }, ofWorker));
  return withSuperuser(directory, { ...login, dbname }, work);
}

function clusterNote({ others }: Membership): string {
  const names = others.map(({ name }) => name).join(', ');
  return `this is the master, so automatic failover ends for ${names} too. To remove only this host, run pgkeeper switchover first`;
}

function unitNote(unit: string): string {
  const cluster = unit.replace(/^postgresql@([\d.]+)-(.*)\.service$/, '$1 $2');
  return `the server runs outside ${unit}, so systemctl does not control it. When a restart suits you, run: pg_ctlcluster ${cluster} stop && systemctl start ${unit}`;
}

function localSteps(
  session: Session,
  membership: Membership,
  directory: DataDirectory,
  services: InstalledServices,
  timeoutMs: number,
): readonly Step[] {
  const { path } = directory;
  const hbaFile = hbaFileOf(directory);
  const stopWorker = async (): Promise<void> => {
    if (services.files.length > 0) await asRootAsync(() => removeServices(services));
    const pid = asRoot(() => workerPid(path));
    if (pid !== null) process.kill(pid, 'SIGTERM');
    await waitOrFail('the worker has stopped', timeoutMs, async () => !(await workerRuns(path)));
    await waitOrFail('its guard has ended', timeoutMs, async () => (await guardAnswers(path)) !== true);
    // No worker will open the gate again.
    await disarmGate(session.client);
  };
  const units = services.files.length > 0 ? `, and remove ${services.files.join(', ')}` : '';
  const hasGate = namesGate(lastValue(directory.contents.entries, preloadSetting));
  const gate = hasGate ? `, pg_keeper in ${preloadSetting}` : '';
  return [
    { text: `stop the worker${units}`, run: stopWorker },
    {
      text: "reset the worker's settings, and drop its replication slots",
      run: () => resetReplication(session, membership, path, timeoutMs),
    },
    {
      text: `remove the pg_keeper.* settings${gate}, and the worker's files in ${path}`,
      run: () => removeTraces(directory, hbaFile),
    },
  ];
}

/** The other lines of the blocks stay, because replication needs the addresses and the rules. */
async function removeTraces(given: DataDirectory, hbaFile: string): Promise<void> {
  await keepAsPlainSettings(given);
  const directory = directoryAt(dirname(given.configFile));
  removeGuardFromFiles(directory.contents.entries);
  removeEntry(join(directory.path, dirname(noArchiveFile)));
  removeGateFromFiles(directory.contents.entries);
  const isOurs = (line: string): boolean => /^\s*pg_keeper\./i.test(line);
  const files = directory.contents.entries.filter(({ name }) => isOurs(name)).map(({ path }) => path);
  for (const file of new Set([directory.configFile, ...files]))
    if (!file.endsWith('postgresql.auto.conf'))
      editFile(file, (text) =>
        withoutBlock(text, () => true)
          .split('\n')
          .filter((line) => !isOurs(line))
          .join('\n'),
      );
  removeFromAutoConf(directory.path, isOurs);
  editFile(hbaFile, (text) => withoutBlock(withoutSharedMarks(text), (line) => !line.startsWith('local ')));
  for (const name of filesWhere('uninstall', 'remove')) removeEntry(join(directory.path, name));
  await reloadBySignal(directory.path);
}

async function endText({ client }: Session, { isStandby }: Membership): Promise<string> {
  const { rows } = await client.query<{ names: string }>(
    "select current_setting('synchronous_standby_names') as names",
  );
  const names = rows[0]?.names ?? '';
  const sync = names === '' ? 'Replication is asynchronous.' : `Commits wait for '${names}'.`;
  return [
    '\npgkeeper is off this server, which keeps running.',
    isStandby ? 'It streams without a replication slot.' : sync,
    "Replication still uses the workers' role and its password file.",
  ].join(' ');
}
