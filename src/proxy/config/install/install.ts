/** `pgkeeper proxy-config --install`: leaves HAProxy and the pool running as services of this host, and tests them. */

import { formatHostPort } from '../../../core/formats/conninfo.js';
import { dryRunEnd, runSteps, type Step, showPlan } from '../../../host/machine/plan.js';
import { unitProperty } from '../../../host/units/services.js';
import { pollUntil } from '../../../poll-until.js';
import { renewPoolSessions } from '../../../postgres/upkeep/between-logins.js';
import { lookUpAccount } from '../../../process/accounts.js';
import { replaceFile } from '../../../process/files/durable.js';
import { managedProxyFolder } from '../../../process/systemd/proxy-units.js';
import { hostSetupSetting } from '../../../settings/host-setup.js';
import { askYesNo } from '../../../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes, refused } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import { messageOf } from '../../../text/error-text.js';
import { type ClusterAccess, clusterAccessOf } from '../cluster-access.js';
import { lacksManagedFolders, makeManagedFolders } from '../managed/manager.js';
import { tryUpdateLock } from '../managed/update-lock.js';
import {
  consoleOf,
  manualNeedsOf,
  type Need,
  preparationsOf,
  registeredPools,
  registrationOf,
} from '../needs.js';
import type { ProxyOptions } from '../options.js';
import { type Progress, report } from '../report.js';
import { isInPlace } from './host-files.js';
import { raiseOpenFiles, refuseProcessWithFewFiles, refuseUnitWithFewFiles } from './open-files.js';
import { type PoolProgram, type Prepared, type Program, prepare } from './prepare.js';
import { reachableHost, whilePaused } from './running-pool.js';
import { HostChanges } from './services.js';
import { readUnit } from './units.js';
import {
  awaitPoolSettings,
  listenerWarnings,
  refuseUnseenMaster,
  verifyPool,
  verifyPoolSafety,
  verifyWritePort,
} from './verify.js';

interface InstallStep extends Step {
  /** It changes nothing. */
  readonly isTest?: boolean;
}

export interface InstallPlan {
  readonly prepared: Prepared;
  readonly steps: readonly InstallStep[];
  /** The steps fill it in. */
  readonly progress: Progress;
  readonly isRegistered: () => boolean;
  /** Null unless clients would lose their connections without the operator's consent. */
  readonly interruption: string | null;
  readonly timeoutMs: number;
}

/** Changes nothing. `init` and `join` have settled pg_keeper.host_setup before. */
export async function planInstall(
  options: ProxyOptions,
  isGiven: (name: string) => boolean,
  access: ClusterAccess,
  mayChangeHostSetup = false,
): Promise<InstallPlan> {
  // PgBouncer's user must be able to enter the new folders.
  process.umask(0o022);
  const prepared = await prepare(options, isGiven, access, mayChangeHostSetup);
  const { request, found, files, otherPools, newHostSetup } = prepared;
  const progress: Progress = { applied: [], open: [], manual: manualNeedsOf(request, found) };
  const stepOf = ({ text, make }: Need): InstallStep => ({
    text,
    run: async () => {
      const details = (await access.changing(async (changes) => make(changes))) ?? [];
      if (details.length > 0) progress.open.push({ text, details });
      else progress.applied.push(text);
    },
  });
  const poolConsole = consoleOf(request, found);
  const wasRegistered = poolConsole !== null && registeredPools(found).includes(formatHostPort(poolConsole));
  const registration = poolConsole === null || wasRegistered ? [] : [registrationOf(poolConsole)];
  const removals = otherPools.former.map(
    (place): Need => ({
      text: `unregister ${place}, where this host's pool was`,
      make: async (changes) => void (await changes.unregister(place)),
    }),
  );
  const hostSetup: Need = {
    text: `set ${hostSetupSetting} = '${newHostSetup}', so that the workers keep the proxies current, and each new host gets a pool`,
    make: (changes) => changes.set(hostSetupSetting, newHostSetup),
  };
  const steps = [
    ...preparationsOf(request, found, files).map(stepOf),
    ...hostSteps(prepared, access),
    ...[...(newHostSetup === null ? [] : [hostSetup]), ...removals, ...registration].map(stepOf),
  ];
  return {
    prepared,
    steps,
    progress,
    isRegistered: () => wasRegistered || registration.some(({ text }) => progress.applied.includes(text)),
    interruption: options.restart === true ? null : interruptionOf(prepared),
    timeoutMs: access.timeoutMs,
  };
}

export async function refuseInterruption({ interruption }: InstallPlan, hint: string): Promise<void> {
  if (interruption !== null && !(await askYesNo(`${interruption}. Restart it?`)))
    throw refused(`${interruption}; nothing was changed`, [hint]);
}

export async function withUpdateLock(
  { prepared, timeoutMs }: InstallPlan,
  work: () => Promise<void>,
): Promise<void> {
  const release = await pollUntil({ everyMs: 200, timeoutMs }, () => tryUpdateLock(prepared.request));
  if (release === null)
    throw refused("the worker or another proxy-config is changing this host's proxies", [
      'Repeat this command.',
    ]);
  await work().finally(release);
}

export async function runInstall(
  options: ProxyOptions,
  isGiven: (name: string) => boolean,
): Promise<ExitCode> {
  const plan = await planInstall(options, isGiven, clusterAccessOf(options), true);
  const { prepared, steps, progress, interruption } = plan;
  const { request, found, files } = prepared;
  const isDryRun = options.dryRun === true;
  if (isDryRun)
    showPlan(
      'Plan for this host:',
      steps,
      interruption === null ? [] : [`${interruption}; that needs --restart`],
    );
  else {
    await refuseInterruption(plan, 'Add --restart to allow that. The clients must then connect again.');
    await withUpdateLock(plan, () => runSteps(steps));
  }

  const programs = programsOf(prepared);
  const outcome = {
    isDryRun,
    isManaged: prepared.manager !== null,
    changes: steps
      .filter(({ isTest, text }) => !isTest && !progress.open.some((one) => one.text === text))
      .map(({ text }) => text),
    services: Object.fromEntries(programs.map(({ unit, action }) => [unit.service.name, action])),
    warnings: [...prepared.warnings, ...(isDryRun ? [] : await listenerWarnings(found.nodes))],
  };
  const isRegistered = plan.isRegistered();
  report({ request, found, written: files, progress, isRegistered, outcome }, options);
  if (isDryRun) printStderr(dryRunEnd);
  const open = [...progress.open.flatMap(({ details }) => details), ...found.closedListeners];
  if (!isDryRun && open.length > 0)
    throw new CommandFailure(exitCodes.failed, 'the services run, but the cluster is not ready for them', [
      ...open,
      'Correct that, and repeat this command.',
    ]);
  return exitCodes.done;
}

const programsOf = ({ haproxy, pool }: Prepared): readonly Program[] =>
  pool === null ? [haproxy] : [haproxy, pool];

/** Null unless clients would lose their connections. */
function interruptionOf({ haproxy, pool, directClients }: Prepared): string | null {
  const { clients = 0, whyRestart } = pool?.running ?? {};
  const counted = (count: number): string => `${count} ${count === 1 ? 'client' : 'clients'}`;
  if (pool?.action === 'restart' && clients > 0)
    return `PgBouncer has ${counted(clients)} and must restart, because ${whyRestart}`;
  return haproxy.action === 'restart' && directClients > 0
    ? `HAProxy has ${counted(directClients)} besides the pool and must restart, because a reload changes neither its user nor its control socket`
    : null;
}

/** If one of them fails, the earlier ones are undone. */
function hostSteps(prepared: Prepared, { timeoutMs, asLogin }: ClusterAccess): readonly InstallStep[] {
  const { request, found, master, host, haproxy, pool, writes, record, manager } = prepared;
  const programs = programsOf(prepared);
  const units = programs.map(({ unit }) => unit);
  const changes = new HostChanges(timeoutMs);
  const activation = ({ unit, action, places }: Program): readonly InstallStep[] =>
    action === 'none'
      ? []
      : [{ text: `${action} ${unit.service.title}`, run: () => changes.activate(unit, action, places) }];
  const activations = programs.flatMap(activation);
  // The pool's reload belongs into the pause too, because it would break off the logins that follow the restart.
  const isPaused =
    haproxy.action === 'restart' && pool?.running?.login === pool?.login && pool?.action !== 'restart';
  const inPause = ({ login, ini }: PoolProgram): InstallStep => ({
    text: `${activations.map(({ text }) => text).join(' and ')}, while the pool is paused`,
    run: () =>
      whilePaused(login, async () => {
        for (const { run } of activations) await run();
        await awaitPoolSettings(login, ini, timeoutMs);
      }),
  });
  const steps: InstallStep[] = [];
  if (found.lacksListeners)
    steps.push({
      text: "ask the master's worker for its role",
      isTest: true,
      run: () => refuseUnseenMaster(found.nodes, master.name),
    });
  if (manager !== null && lacksManagedFolders())
    steps.push({ text: `make ${managedProxyFolder} for the worker`, run: () => makeManagedFolders(manager) });
  if (writes.length > 0)
    steps.push({
      text: `write ${[...new Set(writes.map(({ path }) => path))].join(', ')}`,
      run: () => changes.write(writes),
    });
  const hasNewDropIn = writes.some(({ path }) => units.some(({ service }) => service.dropIn === path));
  if (hasNewDropIn || units.some(({ isEnabled, isStale }) => !isEnabled || isStale))
    steps.push({
      text: `let systemd start ${units.map(({ service }) => service.title).join(' and ')} after a crash and a boot`,
      run: () => changes.enable(units),
    });
  if (manager !== null)
    steps.push({
      text: 'check that systemd runs neither program as root',
      isTest: true,
      run: () => refuseRootUser(programs),
    });
  if (pool !== null)
    steps.push({
      text: `check that systemd lets PgBouncer open ${pool.openFiles} files`,
      isTest: true,
      run: () => refuseUnitWithFewFiles(pool),
    });
  if (pool?.hasFewFiles)
    steps.push({ text: 'let the running PgBouncer open more files', run: async () => raiseOpenFiles(pool) });
  steps.push(...(pool !== null && isPaused ? [inPause(pool)] : activations), {
    text: `log in on the master through HAProxy${pool === null ? '' : ' and through the pool'}`,
    isTest: true,
    run: async () => {
      await refuseNoRestart(programs);
      await asLogin(() =>
        verifyWritePort(master, { host: reachableHost(host), port: request.writePort }, timeoutMs),
      );
      if (pool !== null) {
        await refuseProcessWithFewFiles(pool);
        if (pool.action !== 'none') await awaitPoolSettings(pool.login, pool.ini, timeoutMs);
        // An old HAProxy process keeps its sessions, and no longer ends them when the master changes.
        // After a stopped HAProxy, the pool would give each role its cached error once more.
        if (haproxy.action !== 'none' && !isPaused) await renewPoolSessions(pool.login);
        await verifyPool(pool.login, found.facts.database, master.name, timeoutMs);
        await verifyPoolSafety(pool.login, found.facts.database);
      }
      if (!isInPlace(record)) replaceFile(record.path, record.text, record.access);
    },
  });
  return steps.map((step) => ({ ...step, run: () => orRollBack(step, changes, prepared) }));
}

/** Comes before either program loads a file that the server's user can write. */
async function refuseRootUser(programs: readonly Program[]): Promise<void> {
  for (const { service } of programs.map(({ unit }) => unit))
    if (
      (lookUpAccount((await readUnit(service)).user)?.uid ?? 0) === 0 ||
      (await unitProperty(service.unit, 'PermissionsStartOnly')) === 'yes'
    )
      throw refused(`another drop-in lets systemd start or reload ${service.title} as root`, [
        `See systemctl cat ${service.name}, and remove its line User= or PermissionsStartOnly=.`,
      ]);
}

async function refuseNoRestart(programs: readonly Program[]): Promise<void> {
  for (const { service } of programs.map(({ unit }) => unit))
    if (!(await readUnit(service)).restartsAfterCrash)
      throw refused(`another drop-in keeps systemd from restarting ${service.title} after a crash`, [
        `See systemctl cat ${service.name}, and remove its line Restart=.`,
      ]);
}

async function orRollBack({ run }: Step, changes: HostChanges, prepared: Prepared): Promise<void> {
  try {
    await run();
  } catch (error) {
    const failure = error instanceof CommandFailure ? error : null;
    const units = programsOf(prepared).map(({ unit }) => `-u ${unit.service.name}`);
    throw new CommandFailure(failure?.exitCode ?? exitCodes.failed, messageOf(error), [
      ...(failure?.hints ?? [`The programs log to: journalctl ${units.join(' ')}`]),
      ...(changes.isTouched ? await rollBack(changes, prepared) : []),
    ]);
  }
}

/** Returns the lines that tell the operator the result. */
async function rollBack(changes: HostChanges, { haproxy, pool }: Prepared): Promise<readonly string[]> {
  const problems = [...(await changes.rollBack())];
  const login = pool?.running?.login;
  if (login && haproxy.action === 'reload' && problems.length === 0)
    await renewPoolSessions(login).catch((error: unknown) =>
      problems.push(`the pool's sessions: ${messageOf(error)}`),
    );
  return problems.length === 0
    ? ["This host's files and services are as they were before."]
    : problems.map((problem) => `Not undone: ${problem}`);
}
