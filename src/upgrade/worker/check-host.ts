/**
 * `pgkeeper upgrade-check`: tests whether this host can take part in a major upgrade, and writes the report. The
 * worker starts it. It only reads from the running server, and tries the new programs on a scratch cluster.
 */

import { accessSync, constants, existsSync, readdirSync, readlinkSync, realpathSync } from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';
import type pg from 'pg';
import { withoutGuard } from '../../core/formats/restore-command.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { becomeOwnerOf } from '../../process/become-owner.js';
import { isLink, isMountPoint, listTablespaces } from '../../process/copy/outside-paths.js';
import { closeCommand, describeCopy, findOperatorsCopy } from '../../process/copy/restore-copy.js';
import { findSideFolder } from '../../process/copy/side-folder.js';
import { type DataDirectory, readDataDirectory } from '../../process/data-directory.js';
import { readDataMajor } from '../../process/data-version.js';
import { freeBytes } from '../../process/disk/free-space.js';
import { replaceFile } from '../../process/files/durable.js';
import { realOf } from '../../process/files/lookup.js';
import {
  type PostgresInstallation,
  readAnyInstallation,
  whyOutOfReach,
} from '../../process/find-postgres.js';
import { commandLineSettings, settingsOfServer } from '../../process/start-configuration.js';
import { type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { formatBytes } from '../../text/bytes.js';
import { maskedMessageOf, messageOf } from '../../text/error-text.js';
import { unknownVersionText } from '../../text/unknown-version.js';
import { checkFolderOf, movedFolders, tablespaceFolders, workFolderOf } from '../host/folders.js';
import {
  type CheckInput,
  checkInputVariable,
  type Findings,
  type HostReport,
  joinFindings,
  reportName,
  truncateMessages,
} from '../host/host-report.js';
import {
  archiveOf,
  type ClusterFormat,
  createNewCluster,
  formatSql,
  removeWorkspace,
} from '../host/private-server.js';
import { checkRelocation } from '../host/relocation.js';
import { isWithin } from '../host/relocation-plan.js';
import { checkContents } from './check-contents.js';
import { checkCopy } from './check-copy.js';
import { checkNewVersion } from './check-new-version.js';
import { upgradeSession } from './outcome.js';
import { editedSettings } from './switch-configuration.js';

const neededPrograms = ['pg_upgrade', 'pg_dump', 'pg_restore', 'psql', 'vacuumdb'];

export async function runHostCheck(): Promise<ExitCode> {
  const input = JSON.parse(process.env[checkInputVariable] ?? '') as CheckInput;
  const { id, node, dataDirectory, cloneCommand } = input;
  becomeOwnerOf(dataDirectory);
  const readers = Object.entries({
    'pg_keeper.clone_command': cloneCommand,
    restore_command: withoutGuard(settingsOfServer(dataDirectory).get('restore_command') ?? ''),
  }).filter(([, value]) => value.trim() !== '');
  const findings = await checkTarget(input);
  const report: HostReport = {
    id,
    node,
    ...findings,
    problems: truncateMessages(findings.problems),
    warnings: truncateMessages(findings.warnings),
    losses: truncateMessages(findings.losses ?? []),
    readers: Object.fromEntries(readers),
    archive: archiveOf(dataDirectory),
    provesLinks: true,
  };
  replaceFile(join(dataDirectory, reportName), JSON.stringify(report));
  return exitCodes.done;
}

/** Throws if this host cannot be upgraded to it. */
function readTarget({ plan: { newBin }, dataDirectory }: CheckInput): PostgresInstallation {
  const advice = 'install the new version there on every host';
  const target = readAnyInstallation(newBin, (message) => new Error(`${message}; ${advice}`));
  const major = readDataMajor(dataDirectory);
  const unknown =
    unknownVersionText(`${newBin} holds`, target.version) ?? unknownVersionText('the server runs', major);
  if (unknown !== null) throw new Error(unknown);
  if (target.major <= major)
    throw new Error(
      `${newBin} has PostgreSQL ${target.version}, and the server is of version ${major}; --new-bin must name a later major version`,
    );
  const missing = neededPrograms.filter((name) => !existsSync(join(newBin, name)));
  if (missing.length > 0) throw new Error(`${newBin} lacks ${missing.join(', ')}; ${advice}`);
  const problem = whyOutOfReach(newBin);
  if (problem !== null) throw new Error(problem);
  return target;
}

async function checkTarget(input: CheckInput): Promise<Findings & Pick<HostReport, 'version'>> {
  let target: PostgresInstallation;
  try {
    target = readTarget(input);
  } catch (error) {
    return { problems: [messageOf(error)], warnings: [] };
  }
  const findings = await withClient(input.ownConninfo, upgradeSession, (client) =>
    checkHost(client, input, target),
  );
  return { ...findings, version: target.version };
}

async function checkHost(
  client: pg.Client,
  input: CheckInput,
  target: PostgresInstallation,
): Promise<Findings> {
  const { dataDirectory, plan } = input;
  const directory = readDataDirectory(dataDirectory);
  const relocation = checkRelocation(dataDirectory, target);
  const space = await checkSpace(client, input);
  // The upgrade may move the copy's folder, and needs its space.
  const copy = await findOperatorsCopy(dataDirectory);
  const found: Partial<Findings>[] = [
    { problems: copy === null ? [] : [`${describeCopy(copy)}; run there: ${closeCommand(dataDirectory)}`] },
    { problems: relocation.problems, warnings: relocation.notes },
    { problems: [...layoutProblems(dataDirectory, target), ...(await settingProblems(directory, input))] },
    space,
    await checkCopy(client, input),
  ];
  if (space.problems !== undefined) return joinFindings(found);
  const [format] = (await queryRows(client, formatSql)) as [ClusterFormat];
  const workspace = { dataDirectory, folder: checkFolderOf(dataDirectory), newBin: plan.newBin, ...format };
  try {
    await createNewCluster({ ...workspace, onWarning: (text) => found.push({ warnings: [text] }) }, format);
    const trial = await checkNewVersion(client, workspace, { ...input, directory, target });
    found.push(trial, await checkContents(client, workspace, { ...input, mayRunPgUpgrade: trial.isUsable }));
  } catch (error) {
    found.push({ problems: [maskedMessageOf(error)] });
  } finally {
    await removeWorkspace(workspace.folder);
  }
  return joinFindings(found);
}

function layoutProblems(dataDirectory: string, { major }: PostgresInstallation): readonly string[] {
  const elsewhere = movedFolders
    .map((name) => join(dataDirectory, name))
    .filter((path) => isLink(path) || isMountPoint(path));
  const relative = listTablespaces(dataDirectory).filter(
    (link) => !isLink(link) || !isAbsolute(readlinkSync(link)),
  );
  const enclosed = listTablespaces(dataDirectory)
    .filter((link) => !relative.includes(link))
    .map(realOf)
    .filter((workspace) =>
      movedFolders.some((name) => isWithin(workspace, realOf(join(dataDirectory, name)))),
    );
  const taken = [...tablespaceFolders(dataDirectory, major), workFolderOf(dataDirectory)].filter(existsSync);
  return [
    ...elsewhere.map(
      (path) => `${path} is a link or a mount point; make it a subdirectory of the data directory`,
    ),
    ...relative.map((link) => `${link} must be a link with an absolute path`),
    ...enclosed.map(
      (workspace) =>
        `the tablespace in ${workspace} lies in a directory that the upgrade replaces; move it out of the data directory`,
    ),
    ...taken.map((path) => `${path} exists already; if no server uses it, remove it`),
  ];
}

async function settingProblems(
  { path, configFile, contents }: DataDirectory,
  input: CheckInput,
): Promise<readonly string[]> {
  const problems: string[] = [];
  if (input.binDirectoryFrom !== null)
    problems.push(
      `${input.binDirectoryFrom} would keep the worker on the old programs; start the worker without it, and it finds the server's programs by itself`,
    );
  for (const name of ['archive_command', 'restore_command'].filter((one) =>
    commandLineSettings(path).has(one),
  ))
    problems.push(
      `the server's command line sets ${name}, so the upgrade cannot change it; move it into ${configFile}`,
    );
  const edited = contents.entries
    .filter(({ name }) => editedSettings.includes(name))
    .map((entry) => entry.path);
  for (const file of new Set([configFile, ...edited])) {
    try {
      for (const workspace of [file, dirname(file), dirname(realpathSync(file))])
        accessSync(workspace, constants.W_OK);
    } catch {
      problems.push(
        `the worker cannot change ${file} or its directory; allow that for the time of the upgrade`,
      );
    }
  }
  const pending = await findSideFolder(path, 'pending-wal');
  if (pending !== null && readdirSync(pending).some((name) => /^[0-9A-F]{24}/.test(name)))
    problems.push(
      `${pending} has WAL that waits for the old archive; let the worker archive it, or remove the directory`,
    );
  return problems;
}

/**
 * pg_upgrade writes the catalogs of each database, as tables and as WAL, and copies the transaction status.
 * The offsets of multixacts count twice, because it may widen them to 64 bits.
 */
const neededSql = `select 2 * (select count(*) from pg_database) * (select sum(pg_total_relation_size(oid)) from pg_class
    where relnamespace = 'pg_catalog'::regnamespace and relkind = 'r' and relname <> 'pg_largeobject')
  + (select coalesce(sum((pg_stat_file(folder || '/' || name, true)).size), 0)
    from unnest(array['pg_xact', 'pg_multixact/members', 'pg_multixact/offsets', 'pg_multixact/offsets']) folder, pg_ls_dir(folder, true, false) name)
  + 6 * pg_size_bytes(current_setting('wal_segment_size')) as bytes`;

async function checkSpace(client: pg.Client, { dataDirectory }: CheckInput): Promise<Partial<Findings>> {
  const [{ bytes }] = (await queryWithTimeout(client, neededSql, [], 60_000)).rows;
  const free = (await freeBytes(dataDirectory)) ?? Number.POSITIVE_INFINITY;
  const has = `${dataDirectory} has ${formatBytes(free)} free`;
  if (free < Number(bytes))
    return { problems: [`${has}, and the upgrade needs about ${formatBytes(Number(bytes))}`] };
  return {};
}
