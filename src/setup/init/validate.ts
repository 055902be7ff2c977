/** `pgkeeper init`: refuses a configuration with which the server would not start, or could not be a node. */

import { lookup } from 'node:dns/promises';
import { existsSync, realpathSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import type { SettingValues } from '../../host/machine/options.js';
import type { ServerOwner } from '../../host/machine/owner.js';
import { startNotes } from '../../host/node/local-server.js';
import type { ServerUse } from '../../postgres/registry/cluster-settings.js';
import { withRightsOfAsync } from '../../process/change-user.js';
import { type DataDirectory, findDataDirectory, readDataDirectory } from '../../process/data-directory.js';
import { readDataMajor } from '../../process/data-version.js';
import { findInstallation } from '../../process/find-postgres.js';
import { commandLineSettings, configuredSettings } from '../../process/start-configuration.js';
import { hostProblems } from '../../settings/cluster/host-problems.js';
import { reservedNameProblem } from '../../settings/cluster/names.js';
import { type Transition, unmetNeeds, useProblems, type Values } from '../../settings/cluster/needs.js';
import { directoryFaults, fileFaults } from '../../settings/cluster/start-files.js';
import { testStart } from '../../settings/cluster/test-start.js';
import { changesTls, findTlsLoss, tlsDemands } from '../../settings/cluster/validate-tls.js';
import { exitCodes, refused } from '../../terminal/exit-codes.js';
import { refusal } from '../../terminal/refusals.js';
import { parseList } from '../../text/setting-values.js';
import type { MasterFacts } from './facts.js';

export interface InitValidation {
  readonly owner: ServerOwner;
  readonly binDirectory: string;
  /** The values of --set. */
  readonly given: SettingValues;
  /** The configuration that the server will have. */
  readonly next: Values;
  /** How the other nodes will reach this one. */
  readonly conninfo: string;
}

/** What a cluster of three nodes needs. */
const plannedUse = { nodes: 3, slots: 2, workerSessions: 10 };

/** Includes the values of short options such as -N, which only the running server can name. */
export function commandLineOf(dataDirectory: string, facts: MasterFacts | null): Values {
  if (facts === null) return new Map();
  const shown = Object.entries(facts.settings).flatMap(([name, { source, setting }]) =>
    source === 'command line' ? [[name.toLowerCase(), setting] as const] : [],
  );
  return new Map([...shown, ...commandLineSettings(dataDirectory)]);
}

/** The server's files with the new block, and its command line. */
export function valuesWith(
  directory: DataDirectory | null,
  settings: SettingValues,
  commandLine: Values,
): Values {
  const lines = (directory?.contents.entries ?? []).map(({ name, value }) => [name, value] as const);
  return new Map([...lines, ...Object.entries(settings), ...commandLine]);
}

/** The worker starts the server again from its files and postmaster.opts, in another working directory. */
export function refuseUnrepeatableStart({ path }: DataDirectory, facts: MasterFacts): void {
  const setting = configuredSettings(path);
  for (const name of ['config_file', 'hba_file', 'data_directory'])
    if (!isAbsolute(setting(name) ?? '/'))
      throw refused(
        `${name} is the relative path ${setting(name)}, so the worker could not start this server`,
        ['Restart the server with an absolute path there.'],
      );
  const [found, inUse] = [findDataDirectory(path), facts.settings['config_file']?.setting ?? ''];
  const real = (file: string): string => (existsSync(file) ? realpathSync(file) : file);
  if (found === null || real(found.configFile) !== real(inUse))
    throw refused(`the server reads ${inUse}, but its command line does not lead the worker there`, [
      `Restart the server with -c config_file=${inUse}`,
    ]);
  const commandLine = commandLineOf(path, facts);
  const fixed = ['synchronous_standby_names', 'primary_conninfo', 'primary_slot_name'].filter((name) =>
    commandLine.has(name),
  );
  if (fixed.length > 0)
    throw refused(
      `the worker must be able to change ${fixed.join(', ')}, but the server's command line sets that`,
      ['Move the option into postgresql.conf, and restart the server.'],
    );
}

async function deafAddresses(list: string, addresses: readonly string[]): Promise<readonly string[]> {
  const hosts = parseList(list);
  if (hosts.includes('*')) return [];
  const found = await Promise.all(hosts.map((host) => lookup(host, { all: true }).catch(() => [])));
  const heard = found.flat().map(({ address }) => address);
  return addresses.filter(
    (one) => !heard.includes(one) && !heard.includes(one.includes(':') ? '::' : '0.0.0.0'),
  );
}

function nameProblem(name: string, commandLine: Values): string | null {
  if (name === 'hba_file' || name === 'config_file')
    return `${name} cannot be set here, because init writes to the file that the server has now`;
  if (name === 'pg_keeper.conninfo') return `${name} is written by init; use -d and --passfile`;
  if (commandLine.has(name))
    return `the server's command line sets ${name}, and overrides every file; start the server without it`;
  // The worker shortens this one only if nobody has chosen a value.
  return name === 'wal_retrieve_retry_interval' ? null : reservedNameProblem(name);
}

export interface GivenContext {
  /** Null unless the server runs. */
  readonly facts: MasterFacts | null;
  readonly commandLine: Values;
  readonly addresses: readonly string[];
  /** `init` starts or restarts the server. */
  readonly starts: boolean;
}

/** Refuses the values of --set that `pgkeeper set` refuses, as far as that needs no data directory. */
export async function refuseHarmfulValues(
  { given, next, binDirectory }: InitValidation,
  { facts, commandLine, addresses, starts }: GivenContext,
): Promise<void> {
  const changed = Object.keys(given);
  const current = (name: string): string | undefined => facts?.settings[name]?.setting;
  const walLevel = starts ? next.get('wal_level') : current('wal_level');
  const major = (facts?.use ?? findInstallation(binDirectory))?.major ?? 0;
  const server = {
    major,
    hasChecksums: current('data_checksums') !== 'off',
    isLogical: walLevel?.toLowerCase() === 'logical',
  };
  const had = facts?.use ?? { major, slots: 0, logicalSlots: 0, preparedTransactions: 0, origins: 0 };
  const use: ServerUse = { ...had, ...plannedUse, slots: Math.max(had.slots, plannedUse.slots) };
  // These values meet every need, so no fault of the present ones excuses a given value.
  const now = new Map([['wal_log_hints', 'on']]);
  const deaf = await deafAddresses(given['listen_addresses'] ?? '*', addresses);
  const problems = [
    ...changed.flatMap((name) => nameProblem(name, commandLine) ?? []),
    ...unmetNeeds({ changed, now, next }, server),
    ...useProblems({ changed, next }, use),
    ...deaf.map((one) => `listen_addresses must include ${one}, where the other nodes reach this one`),
    ...(parseList(given['unix_socket_directories'] ?? '/').length === 0
      ? ['unix_socket_directories must not be empty: init and the worker connect through the socket']
      : []),
  ];
  if (problems.length > 0) throw refusal(exitCodes.usage, problems);
}

/**
 * Why the server in that directory would not start with `next`, or would not let the other nodes in. `now` has
 * the values in force. `registered` is the node's conninfo from an earlier run.
 */
export async function startProblems(
  { owner, binDirectory, given, next, conninfo }: InitValidation,
  dataDirectory: string,
  now: Values = new Map(),
  registered: string = conninfo,
): Promise<readonly string[]> {
  const changed = Object.keys(given).filter((name) => !name.startsWith('pg_keeper.'));
  const transition: Transition = { changed, now, next };
  const major = readDataMajor(dataDirectory);
  const postgres = join(binDirectory, 'postgres');
  const problems = [
    ...(await hostProblems(transition, dataDirectory)),
    ...(await testStart({ postgres, major, dataDirectory, values: next, changed })),
  ];
  if (problems.length > 0 || !changesTls(transition)) return problems;
  const loss = await withRightsOfAsync(owner, () => findTlsLoss(transition, [registered], dataDirectory));
  return loss === null ? [] : tlsDemands(loss, { "this node's conninfo": registered });
}

/**
 * For a server that exists. Returns a note instead of refusing if the present files have the fault too, and
 * nothing is given or restarted. Then `init` makes nothing worse.
 */
export async function refuseFailingStart(
  trial: InitValidation,
  dataDirectory: string,
  { facts, starts }: GivenContext,
  registered: string | undefined,
): Promise<readonly string[]> {
  const now = new Map(Object.entries(facts?.settings ?? {}).map(([name, { setting }]) => [name, setting]));
  const problems = await startProblems(trial, dataDirectory, now, registered);
  const isGiven = Object.keys(trial.given).some((name) => !name.startsWith('pg_keeper.'));
  if (problems.length > 0 && (isGiven || starts))
    throw refusal(isGiven ? exitCodes.usage : exitCodes.refused, problems);
  const faults =
    facts === null
      ? []
      : [
          ...(await directoryFaults(dataDirectory)),
          ...(await fileFaults(readDataDirectory(dataDirectory), trial.next, false)),
        ];
  return [
    ...problems.map((problem) => `${problem}. Correct that before the next restart`),
    ...startNotes(faults, starts),
  ];
}
