/** `pgkeeper join`: writes the configuration of the new node. */

import { existsSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { withKeywords } from '../../core/formats/conninfo.js';
import { forLibpqOf } from '../../core/formats/login-demands.js';
import { editFile } from '../../host/machine/marked-block.js';
import { writeMemoryFile } from '../../host/machine/memory-file.js';
import type { SettingValues } from '../../host/machine/options.js';
import {
  removeSettings,
  settingsInBlock,
  weeklyLog,
  writeSetFile,
  writeSettings,
} from '../../host/machine/server-settings.js';
import { guardArchive } from '../../host/node/archive-guard.js';
import { directoryAt } from '../../host/node/local-server.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { contentHere, namedBy } from '../../process/authentication-files.js';
import { changeConfiguration } from '../../process/configuration-change.js';
import {
  type FileEntry,
  lastValue,
  parseLine,
  readConfigurationFile,
} from '../../process/configuration-file.js';
import { removeFile, replaceFile } from '../../process/files/durable.js';
import { dropMissingGate, settingsInFiles } from '../../process/gate-library.js';
import { formerManagers } from '../../process/managers/other-managers.js';
import { standbyNames } from '../../settings/cluster/names.js';
import { setFileOf } from '../../settings/cluster/set-file.js';
import { printStderr } from '../../terminal/output.js';
import { pathWithin, writeContents } from './files.js';
import type { PreparedJoin } from './preparation.js';
import { clusterSettings, differingFrom, leftSettings } from './settings.js';

/** Maps a path of the running node to its present place. A copy is configured before it is moved there. */
type Place = (path: string) => string;

/** `folder` holds the data now. */
export function configure(ready: PreparedJoin, name: string, folder: string): void {
  const { source, server, owner, copies, isRegistered, files } = ready;
  const place: Place = (path) => {
    const inner = pathWithin(server.dataDirectory, path);
    return inner === null ? path : join(folder, inner);
  };
  const configFile = place(ready.configFile);
  const isCopied = copies && ready.target.configFile === null;
  writeContents(new Map([...files].map(([path, content]) => [place(path), content])), owner, !isCopied);
  const identFile = place(ready.ruleFiles.ident_file);
  if (isCopied && !existsSync(identFile)) replaceFile(identFile, '');
  if (isCopied) dropMissingIncludes(configFile, folder, place);
  // The values of `pgkeeper set` on this host may be of a former cluster. No worker would remove those.
  if (copies && !isCopied) removeFile(setFileOf(configFile));
  if (copies) writeMemoryFile(configFile, folder, ready.memorySizes);
  const entries = (): readonly FileEntry[] =>
    [configFile, join(folder, 'postgresql.auto.conf')].flatMap((file) => readConfigurationFile(file).entries);
  // A copy lacks the master's files outside the data directory, and its links. A backup may have older ones.
  const present = entries().filter(({ path }) => path !== setFileOf(configFile));
  writeSettings(configFile, folder, {
    ...(existsSync(configFile) ? settingsInBlock(configFile) : weeklyLog),
    ...differingFrom(present, ready.taken),
    ...(copies ? ownPaths(ready, present) : {}),
    ...ready.settings,
  });
  writeSetFile(configFile, folder, clusterSettings(source.settings));
  dropMissingGate(folder, server.binDirectory, settingsInFiles(folder, configFile));
  const left = leftSettings(source.settings, entries(), { ...ready.taken, ...ready.settings });
  // An adopted standby may need the archive to catch up.
  const startsAsNode = ready.replica === null && (copies || isRegistered);
  guardArchive({ ...server, folder, configFile, isGatePending: ready.isGatePending, startsAsNode });
  // A registered node's primary_conninfo is its worker's.
  if (isRegistered && !copies) return;
  pointAtMaster(ready, name, folder);
  if (!copies && formerManagers(folder).length > 0) removeOverridden(folder, configFile);
  if (left.length > 0)
    printStderr(`note: these settings of the master were not taken over: ${left.join(', ')}`);
}

/** A former manager's lines must not come back into force when the worker or an operator resets a value. */
function removeOverridden(dataDirectory: string, configFile: string): void {
  const names = [
    'primary_conninfo',
    ...(standbyNames in (settingsInBlock(configFile) ?? {}) ? [standbyNames] : []),
  ];
  removeSettings(
    directoryAt(dataDirectory),
    (name, _, path) => names.includes(name) && basename(path) !== 'postgresql.auto.conf',
  );
}

/** Overrides the paths that came with the copy. They name the files of the master. */
function ownPaths(
  { server, ruleFiles, configFile }: PreparedJoin,
  present: readonly FileEntry[],
): SettingValues {
  const paths = Object.entries({ data_directory: server.dataDirectory, ...ruleFiles });
  return Object.fromEntries(
    paths.filter(([name, path]) => resolve(configFile, '..', lastValue(present, name) ?? path) !== path),
  );
}

/** A server does not start if an included file is missing. The settings of that file are taken over anyway. */
export function dropMissingIncludes(
  file: string,
  folder: string,
  place: Place,
  seen = new Set<string>(),
): void {
  if (seen.has(file) || pathWithin(folder, file) === null || !existsSync(file)) return;
  seen.add(file);
  const checked = (raw: string): string => {
    const { name = '', value = '' } = parseLine(raw) ?? {};
    if (!/^include(_dir|_if_exists)?$/.test(name)) return raw;
    const path = place(resolve(dirname(file), value));
    if (!existsSync(path) && name !== 'include_if_exists') {
      printStderr(`note: this host lacks ${value}, so the line that includes it is a comment here`);
      return `# ${raw}`;
    }
    const inner = name === 'include_dir' ? namedBy(path, contentHere({ path, isFolder: true })) : [{ path }];
    for (const one of inner) dropMissingIncludes(one.path, folder, place, seen);
    return raw;
  };
  editFile(file, (text) => text.split('\n').map(checked).join('\n'));
}

function pointAtMaster(
  { source, origin, target, replica }: PreparedJoin,
  name: string,
  folder: string,
): void {
  // A standby that cascaded has a slot only on its former upstream server.
  const slot = lastValue(target.entries, 'primary_slot_name') ?? '';
  const hasForeignSlot = slot !== '' && (replica !== null || !source.slots.includes(slot));
  const upstream = withKeywords(replicationConninfo(source.master), {
    dbname: parseTarget(source.master.conninfo).database,
    application_name: name,
  });
  changeConfiguration(join(folder, 'postgresql.auto.conf'), {
    primary_conninfo: forLibpqOf(origin.major, upstream),
    ...(hasForeignSlot ? { primary_slot_name: '' } : {}),
  });
}
