/** `pgkeeper init`: makes the first node, from an empty directory or from a running master. */

import { join } from 'node:path';
import pg from 'pg';
import type { Session } from '../../cluster/connection/session.js';
import { withKeywords } from '../../core/formats/conninfo.js';
import { withoutDemand } from '../../core/formats/login-demands.js';
import { majorOfNumber, since } from '../../core/formats/postgres-versions.js';
import { newServerRules, workerRules } from '../../host/machine/hba-rules.js';
import { backupEnding, editFile, findBlock, withBlock } from '../../host/machine/marked-block.js';
import { createServer } from '../../host/machine/new-server.js';
import { storePassword, workerRole } from '../../host/machine/password.js';
import { dryRunEnd, listLines, runStepsAs, type Step, showPlan } from '../../host/machine/plan.js';
import { makeSocketFolder, removeSettings, writeSettings } from '../../host/machine/server-settings.js';
import { migrationAs, withSuperuser } from '../../host/machine/superuser.js';
import { guardArchive } from '../../host/node/archive-guard.js';
import { directoryAt, isRunning, refuseRestartWithoutConsent } from '../../host/node/local-server.js';
import {
  configurationStep,
  installSteps,
  register,
  replicationHostSteps,
  untilWorkerIsReady,
  workerSteps,
} from '../../host/node/node-steps.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { hideSecretsSql } from '../../postgres/client/hide-secrets.js';
import { scramVerifier } from '../../postgres/client/new-password.js';
import { grantsFor } from '../../postgres/registry/grants.js';
import { migrateUp } from '../../postgres/registry/migrations.js';
import { removeEntry, replaceFile } from '../../process/files/durable.js';
import { addressListName } from '../../proxy/files/address-list.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { refusal } from '../../terminal/refusals.js';
import {
  type FirstHostOptions,
  type FirstHostRequest,
  planFirstHost,
  readFirstHostRequest,
} from '../host-setup/first-host.js';
import { type HostSetupPlan, type HostSteps, hostSetupJson, noHostSetup } from '../host-setup/host-plan.js';
import { checksumsSetting, enableChecksums } from './checksums.js';
import { type JoinCommands, joinCommands } from './join-commands.js';
import { type InitOptions, type PreparedInit, prepareInit } from './preparation.js';
import { report } from './report.js';
import { startProblems } from './validate.js';

export async function runInit(options: InitOptions & FirstHostOptions): Promise<ExitCode> {
  const request = await readFirstHostRequest(options);
  const ready = await prepareInit(request === null ? options : withHostSettings(options, request));
  const { server, directory, restartFor } = ready;
  const address = parseTarget(ready.conninfo).calledHost;
  const host = request === null ? noHostSetup : await planFirstHost(request, { ...ready, address }, options);
  const untilReady = (): Promise<void> =>
    untilWorkerIsReady(server, options.name, (work) =>
      withSuperuser(directoryAt(server.dataDirectory), ready.login, work),
    );
  // The pool's step needs the worker.
  const last = host.last.map((step) => ({ ...step, run: () => untilReady().then(step.run) }));
  const steps = initSteps(ready, options, { ...host, last });
  const what = directory === null ? 'a new server' : 'the server';
  const asks = restartFor.length > 0 && options.restart !== true;
  showPlan(
    `Plan for ${options.name}, ${what} in ${server.dataDirectory}:`,
    asks || options.dryRun ? steps : [],
    [...ready.notes, ...ready.gateAdvice, ...host.notes],
  );
  if (options.dryRun !== true) {
    if (restartFor.length > 0) await refuseRestartWithoutConsent(options, restartFor.join(', '));
    await runStepsAs(ready.login.owner, steps);
    await untilReady();
  }
  const commands = joinCommands(ready, options);
  if (options.json === true)
    printJson({ ...initJson(ready, options, steps, commands), ...hostSetupJson(host) });
  if (options.dryRun === true) printStderr(dryRunEnd);
  else {
    report(ready, options, commands);
    reportBackups(host, options);
  }
  return exitCodes.done;
}

/** archive_mode needs a restart, so all else that waits for one shares it. The consent is still asked for. */
function withHostSettings(options: InitOptions, { added, needsRestart }: FirstHostRequest): InitOptions {
  const set = [...Object.entries(added).map((pair) => pair.join('=')), ...(options.set ?? [])];
  return { ...options, set, ...(needsRestart ? { restart: true } : {}) };
}

function reportBackups({ repository }: HostSetupPlan, { s3CaFile }: FirstHostOptions): void {
  if (repository === null) return;
  if (repository.startsWith('s3:'))
    printStderr(
      `Each join asks for the keys of S3 and the passphrase, or takes them from --secrets-file.${s3CaFile === undefined ? '' : ' Give it --s3-ca-file too.'}`,
    );
  printStderr(`The backups go to ${repository}. The worker takes the first one by itself.`);
}

export function initJson(
  { server, conninfo, passfile }: PreparedInit,
  options: InitOptions,
  steps: readonly Step[],
  commands: JoinCommands,
): object {
  return {
    node: options.name,
    dataDirectory: server.dataDirectory,
    conninfo,
    passfile,
    copy: commands.copy,
    join: commands.join,
    plan: steps.map(({ text }) => text),
    dryRun: options.dryRun === true,
  };
}

export function initSteps(
  ready: PreparedInit,
  options: InitOptions,
  host: HostSteps = noHostSetup,
): readonly Step[] {
  return [
    ...host.first,
    ...serverSteps(ready, options, host),
    ...host.beforeRegistration,
    ...registrySteps(ready, options),
    ...host.last,
  ];
}

function serverSteps(ready: PreparedInit, options: InitOptions, { beforeStart }: HostSteps): readonly Step[] {
  const { server, directory, settings, networks, passfile, password, restartFor, login } = ready;
  const { dataDirectory, binDirectory } = server;
  const rules = (hbaFile: string): void =>
    editFile(hbaFile, (text) => {
      // A second run without --network must not lock out the nodes of the first.
      const kept = options.network === undefined ? (findBlock(text) ?? []) : [];
      return withBlock(text, [...new Set([...kept, ...workerRules(networks, ready.hasTls)])], 'top');
    });
  const access = `the role ${workerRole} may connect from ${networks.join(', ')}${ready.hasTls ? ', with TLS' : ''}`;
  const stale = ready.staleSettings.filter((name) =>
    directory?.contents.entries.some((one) => one.name === name),
  );
  const guard = (folder: string, configFile: string): void =>
    guardArchive({
      folder,
      configFile,
      binDirectory,
      isGatePending: ready.isGatePending,
      startsAsNode: true,
    });
  const steps: Step[] = [];
  if (directory === null)
    steps.push({
      text: `create the server with ${join(binDirectory, 'initdb')}, with checksums, on port ${ready.port}; ${access}`,
      run: () =>
        createServer(
          login.owner,
          dataDirectory,
          binDirectory,
          async (folder) => {
            makeSocketFolder(login.owner, settings);
            const problems = await startProblems(ready.trial, folder);
            if (problems.length > 0) {
              removeEntry(folder);
              throw refusal(exitCodes.usage, problems);
            }
            replaceFile(join(folder, 'pg_hba.conf'), newServerRules(networks));
            rules(join(folder, 'pg_hba.conf'));
            // A new server inherits no rule on which a proxy's clients could depend.
            replaceFile(join(folder, addressListName), '');
            writeSettings(join(folder, 'postgresql.conf'), folder, settings);
            await options.newServer?.complete(folder);
            guard(folder, join(folder, 'postgresql.conf'));
          },
          options.newServer?.initdbArguments,
        ),
    });
  else
    steps.push(
      {
        text: `set ${Object.keys(settings).join(', ')} in ${directory.configFile}${stale.length === 0 ? '' : `, and remove the old ${stale.join(', ')}`} (copy: *${backupEnding})`,
        lines: [
          `set these in ${directory.configFile} (copy: *${backupEnding}):`,
          ...listLines(Object.keys(settings)),
          ...(stale.length === 0 ? [] : [`and remove the old ${stale.join(', ')}`]),
        ],
        run: () => {
          writeSettings(directory.configFile, dataDirectory, settings);
          removeSettings(directoryAt(dataDirectory), (name) => ready.staleSettings.includes(name));
          guard(dataDirectory, directory.configFile);
        },
      },
      { text: `add to ${ready.hbaFile}: ${access}`, run: () => rules(ready.hbaFile) },
    );
  steps.push({
    text: `keep the password of ${workerRole} in ${passfile}`,
    run: () => storePassword(login.owner, passfile, workerRole, password),
    isPreparatory: true,
  });
  return [
    ...steps,
    ...ready.memorySteps,
    ...installSteps(server),
    ...beforeStart,
    configurationStep(server, {
      owner: login.owner,
      settings,
      runs: isRunning(dataDirectory),
      restartFor,
      whileStopped: restartFor.includes(checksumsSetting) ? () => enableChecksums(server) : undefined,
    }),
  ];
}

function registrySteps(ready: PreparedInit, options: InitOptions): readonly Step[] {
  const { name, dbname } = options;
  const { server, login, conninfo } = ready;
  const inSql = (work: (session: Session) => Promise<void>) => (): Promise<void> =>
    withSuperuser(directoryAt(server.dataDirectory), login, work);
  return [
    {
      text: `create the registry in the database ${dbname}, and the role ${workerRole}`,
      run: inSql((session) => createRegistry(session, ready)),
      isPreparatory: true,
    },
    ...workerSteps(server),
    {
      text: `register ${name} as the master, at ${withKeywords(withoutDemand(conninfo), { passfile: null })}`,
      run: inSql((session) => register(session, options, conninfo)),
    },
    ...replicationHostSteps(options, (work) => inSql(work)()),
  ];
}

export async function createRegistry(
  session: Session,
  { login, password }: Pick<PreparedInit, 'login' | 'password'>,
): Promise<void> {
  const { client } = session;
  const { rows } = await client.query<{ version: number; extension: boolean; role: boolean }>(
    `select current_setting('server_version_num')::int as version,
      exists (select from pg_extension where extname = 'pg_keeper') as extension,
      exists (select from pg_roles where rolname = $1) as role`,
    [workerRole],
  );
  const { version = 0, extension = false, role = false } = rows[0] ?? {};
  const outcome = extension ? null : await migrateUp(await migrationAs(login.owner, session));
  if (outcome?.kind === 'refused') throw refused(outcome.reason, [outcome.fix]);
  // PostgreSQL 14 cannot grant ALTER SYSTEM. With pg_read_server_files, `join` can read a pg_hba.conf under /etc.
  const rights =
    majorOfNumber(version) < since.parameterPrivileges
      ? `alter role ${workerRole} superuser`
      : `grant pg_read_server_files to ${workerRole}; ${grantsFor(workerRole, { withoutPassword: true })}`;
  const verifier = pg.escapeLiteral(scramVerifier(password));
  await client.query(hideSecretsSql);
  // After an error, the end of the session rolls back.
  await client.query('begin');
  await client.query(
    `${role ? 'alter' : 'create'} role ${workerRole} login replication password ${verifier}`,
  );
  await client.query(rights);
  await client.query('commit');
}
