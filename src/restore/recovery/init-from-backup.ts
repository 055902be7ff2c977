/** `pgkeeper init --from-backup`: makes the first node of a new cluster from a backup. */

import { existsSync, readdirSync } from 'node:fs';
import { readableHostConfig } from '../../backup/setup/config-file.js';
import { type Session, withSession } from '../../cluster/connection/session.js';
import { maskConninfo, withKeywords } from '../../core/formats/conninfo.js';
import type { SettingValues } from '../../host/machine/options.js';
import { workerRole } from '../../host/machine/password.js';
import { dryRunEnd, runStepsAs, type Step, showPlan } from '../../host/machine/plan.js';
import { endIdleWorker } from '../../host/node/idle-worker.js';
import {
  directoryAt,
  isRunning,
  type LocalServer,
  startServer,
  stopServer,
} from '../../host/node/local-server.js';
import {
  installSteps,
  register,
  replicationHostSteps,
  untilWorkerIsReady,
  workerSteps,
} from '../../host/node/node-steps.js';
import { planServices } from '../../host/units/services.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { asRootAsync } from '../../process/change-user.js';
import { lastValue } from '../../process/configuration-file.js';
import { localConninfo } from '../../process/data-directory.js';
import { moveEntry } from '../../process/files/durable.js';
import { workerRuns } from '../../process/single-worker.js';
import { lastBinDirectory } from '../../process/start-configuration.js';
import { joinCommands } from '../../setup/init/join-commands.js';
import { firstConninfo } from '../../setup/init/preparation.js';
import { report } from '../../setup/init/report.js';
import { askYesNo } from '../../terminal/confirmation.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { messageOf } from '../../text/error-text.js';
import { strictAfterNewStart } from '../../text/zone-advice.js';
import { configureNode, conninfoOf } from './configuration.js';
import { Continuation } from './continuation.js';
import { type ShownServer, shownServers, turnedOffServers } from './foreign-servers.js';
import { type TurnedOff, turnedOff, turnedOffLines } from './isolation.js';
import { newAsideOf } from './leftovers.js';
import { type BackupOptions, type PreparedRestore, prepareRestore } from './preparation.js';
import { momentOf } from './recovery-target.js';
import { forgetRestored, type Restored, restoreBackup } from './restore.js';
import { forgetSettings } from './restored-registry.js';

/** The steps fill this in. Before that, it has what is expected. */
export interface RestoredNode {
  restored: Restored | null;
  server: LocalServer;
  conninfo: string;
  notes: readonly string[];
  /** The settings that are on again. */
  on: readonly string[];
  off: readonly TurnedOff[];
  foreignServers: readonly ShownServer[];
  warnings: readonly string[];
}

export async function runInitFromBackup(options: BackupOptions): Promise<ExitCode> {
  const ready = await prepareRestore(options);
  const { dataDirectory } = ready.server;
  const { passfile, wanted } = ready.request;
  const { steps, node } = planRestore(ready, options);
  const asks = ready.replaces === 'unused' && options.force !== true;
  showPlan(
    `Plan for ${options.name}, a restored backup in ${dataDirectory}:`,
    asks || options.dryRun ? steps : [],
    ready.notes,
  );
  if (options.dryRun !== true) {
    if (ready.replaces === 'unused' && options.force !== true && !(await askYesNo('Replace that server?')))
      throw refused(`${dataDirectory} is not empty: it holds an unused server; nothing was changed`, [
        'Add --force to replace it.',
      ]);
    await runStepsAs(ready.request.login.owner, steps);
  }
  const oldNodes = node.restored?.oldNodes ?? [];
  const commands = joinCommands({ conninfo: node.conninfo, passfile }, options, { oldNodes });
  if (options.json === true)
    printJson({
      node: options.name,
      dataDirectory,
      conninfo: node.conninfo,
      passfile,
      copy: commands.copy,
      join: commands.join,
      plan: steps.map(({ text }) => text),
      dryRun: options.dryRun === true,
      targetTime: wanted.target?.kind === 'time' ? wanted.target.value : null,
      backup: node.restored?.backup ?? null,
      followedTimeline: node.restored?.followedTimeline ?? null,
      lastCommit: node.restored?.lastCommit ?? null,
      timeline: node.restored?.timeline ?? null,
      endLsn: node.restored?.endLsn ?? null,
      turnedOn: node.on,
      turnedOff: node.off,
      foreignServers: node.foreignServers,
      warnings: node.warnings,
    });
  if (options.dryRun === true) printStderr(dryRunEnd);
  else {
    reportRestore(node);
    report(node, options, commands);
  }
  return exitCodes.done;
}

/**
 * The steps from an empty directory to a registered master. They ask nothing, and print only progress.
 * `laterSettings` gives more values of --set, when the restored files are in place.
 */
export function planRestore(
  ready: PreparedRestore,
  options: BackupOptions,
  laterSettings: () => SettingValues = () => ({}),
): { readonly steps: readonly Step[]; readonly node: Readonly<RestoredNode> } {
  const { request, configFile, place, port, earlier } = ready;
  const { dataDirectory } = ready.server;
  const { passfile, password, wanted } = request;
  const expected = firstConninfo({ host: place.host, port, dbname: options.dbname, passfile }, false);
  const node: RestoredNode = {
    restored: earlier,
    server: ready.server,
    conninfo: expected,
    notes: [],
    on: [],
    off: [],
    foreignServers: [],
    warnings: [],
  };
  const asWorker = (work: (session: Session) => Promise<void>): Promise<void> =>
    withSession(withKeywords(node.conninfo, { password }), async (session) => {
      await session.client.query('set synchronous_commit = local');
      await work(session);
    });
  // The units depend on the backup: on its version, and on its tablespaces.
  const withFinalUnits = (stepsOf: (server: LocalServer) => readonly Step[]): readonly Step[] =>
    stepsOf(ready.server).map(({ text }, i) => ({ text, run: () => stepsOf(node.server)[i]?.run() }));
  const restored = (): Restored => {
    if (node.restored === null) throw new Error('the backup is not restored');
    return node.restored;
  };
  const chosen = (): SettingValues => ({ ...ready.chosen, ...laterSettings() });
  const continuation = new Continuation(ready, options, restored);
  const aside = newAsideOf(dataDirectory);
  const moves = ready.replaces === null ? '' : `move the ${ready.replaces} server to ${aside}, `;
  const restoreStep = {
    text: `${moves}restore the backup, recover it to ${momentOf(wanted.target)}, remove the old nodes, and turn off what reaches outside`,
    run: async () => {
      node.restored = await (ready.replaces === null ? restore(ready) : replace(ready, aside));
    },
  };
  const steps = [
    ...(ready.fileSteps ?? []),
    ...(earlier === null ? [...continuation.beforeRestore, restoreStep] : []),
    ...continuation.afterRestore,
    {
      text: `configure ${configFile} for port ${port}; the role ${workerRole} may connect from ${place.networks.join(', ')}, with the password in ${passfile}`,
      run: () => configure({ ...ready, chosen: chosen() }, options, node, restored(), continuation),
    },
    ...withFinalUnits(installSteps),
    {
      text: 'start the server',
      run: async () => {
        await startServer(node.server);
        // Otherwise the worker would override the values of the command line.
        await asWorker(({ client }) => forgetSettings(client, Object.keys(chosen())));
      },
    },
    ...withFinalUnits(workerSteps),
    {
      text: `register ${options.name} as the master, at ${place.host}:${port}`,
      run: async () => {
        await asWorker((session) => register(session, options, node.conninfo));
        await untilWorkerIsReady(node.server, options.name, asWorker);
      },
    },
    ...replicationHostSteps(options, asWorker),
    ...continuation.afterRegistration,
  ];
  // From then on the directory is a node like any other, and no later run may take it for a new restore.
  const last = (step: Step): Step => ({
    text: step.text,
    run: async () => {
      await step.run();
      forgetRestored(dataDirectory);
    },
  });
  return { steps: steps.map((step, i) => (i === steps.length - 1 ? last(step) : step)), node };
}

async function restore({ request }: PreparedRestore): Promise<Restored> {
  const breakOff = new AbortController();
  const onSignal = (): void => breakOff.abort();
  const signals = ['SIGINT', 'SIGTERM'] as const;
  for (const signal of signals) process.once(signal, onSignal);
  try {
    return await restoreBackup(request, { signal: breakOff.signal, onProgress: printStderr });
  } finally {
    for (const signal of signals) process.off(signal, onSignal);
  }
}

/** After a failure the old server is back in its place, if that is empty. Nothing is removed for it. */
async function replace(ready: PreparedRestore, aside: string): Promise<Restored> {
  const { server, replaces } = ready;
  const { dataDirectory } = server;
  const old = { ...server, binDirectory: lastBinDirectory(dataDirectory) ?? server.binDirectory };
  const unit = replaces === 'unused' ? await stopServer(old) : null;
  const restartWorker = (await workerRuns(dataDirectory)) ? await endIdleWorker(dataDirectory) : null;
  if (isRunning(dataDirectory))
    throw refused(`the server in ${dataDirectory} has been started meanwhile`, ['Stop it first.']);
  moveEntry(dataDirectory, aside);
  try {
    const restored = await restore(ready);
    printStderr(`the old data is in ${aside}; remove it when you do not need it any more`);
    return restored;
  } catch (error) {
    if (!existsSync(dataDirectory) || readdirSync(dataDirectory).length === 0) {
      moveEntry(aside, dataDirectory);
      await restartWorker?.().catch((cause: unknown) =>
        printStderr(`warning: the old worker does not start: ${messageOf(cause)}`),
      );
      if (replaces === 'unused')
        await startServer(old, unit).catch((cause: unknown) =>
          printStderr(`warning: the old server does not start: ${messageOf(cause)}`),
        );
    } else printStderr(`the old data is in ${aside}`);
    throw error;
  }
}

async function configure(
  ready: PreparedRestore,
  options: BackupOptions,
  node: RestoredNode,
  restored: Restored,
  continuation: Continuation,
): Promise<void> {
  const { dataDirectory } = ready.server;
  const { binDirectory } = restored;
  const notes = isRunning(dataDirectory) ? [] : await configureNode(ready, restored, options);
  const files = { dataDirectory, binDirectory, configFile: ready.configFile };
  const services = options.service
    ? await asRootAsync(() => planServices(files, ready.request.login.owner, options))
    : null;
  node.server = { ...ready.server, binDirectory, services };
  node.conninfo = conninfoOf(ready, restored);
  node.notes = [...restored.notes, ...notes];
  const { returning, warnings } = await continuation.prepareStart();
  node.on = Object.keys({ ...returning.atStart, ...returning.later });
  const socketFolder = parseTarget(localConninfo(directoryAt(dataDirectory))).host;
  const addresses = { conninfo: node.conninfo, socketFolder, port: ready.port };
  // Only `run` sets this option, and `backup setup` is for hosts.
  const setupDirectory = options.forwarded === true ? null : dataDirectory;
  const config =
    setupDirectory === null ? null : readableHostConfig(ready.configFile, ready.request.login.owner);
  node.off = [
    ...turnedOff(returning.off, restored.subscriptions, addresses, setupDirectory, config),
    ...turnedOffServers(restored.disconnectedServers ?? [], addresses),
  ].map((one) => ({
    ...one,
    command: one.command === null ? null : maskConninfo(one.command),
  }));
  node.foreignServers = shownServers(restored.foreignServers ?? [], addresses);
  const { entries } = directoryAt(dataDirectory).contents;
  const isZoneStrict = lastValue(entries, 'pg_keeper.zone_mode')?.toLowerCase() === 'strict';
  node.warnings = [
    ...(restored.warnings ?? []),
    ...(restored.doubts ?? []),
    ...warnings,
    ...(isZoneStrict ? [strictAfterNewStart(options.name)] : []),
  ];
}

export function reportRestore({ restored, notes, on, off, warnings }: Readonly<RestoredNode>): void {
  const last = restored?.lastCommit ?? null;
  const commit =
    last === null ? 'No commit was replayed after the backup' : `The last replayed commit is of ${last}`;
  printStderr(`\nThe backup is recovered, on timeline ${restored?.timeline}. ${commit}.`);
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  for (const note of notes) printStderr(`note: ${note}`);
  if (on.length > 0) printStderr(`These settings are on: ${on.join(', ')}.`);
  const hasCommands = off.some(({ command }) => command !== null);
  if (off.length > 0)
    printStderr(
      `\nThese are off, so that nothing reaches the old cluster${hasCommands ? '. Once the worker runs, each command turns one on' : ''}:`,
    );
  for (const line of off.flatMap(turnedOffLines)) printStderr(line);
}
