/** How `init`, `join` and `clone` put the guard before restore_command, and how `uninstall` takes it out. */
import { join } from 'node:path';
import { isUnguarded, withGuard, withoutGuard } from '../../core/formats/restore-command.js';
import { mayNodeReadArchive, writeArchiveAccess } from '../../process/archive/archive-access.js';
import { settingLine } from '../../process/configuration-change.js';
import { type FileEntry, readConfigurationFile } from '../../process/configuration-file.js';
import { loadsGuardingGate, settingsInFiles } from '../../process/gate-library.js';
import { printStderr } from '../../terminal/output.js';
import { guardAddedText } from '../../text/archive-advice.js';
import { messageOf } from '../../text/error-text.js';
import { editFile } from '../machine/marked-block.js';

export interface NewServer {
  /** Holds the data now. */
  readonly folder: string;
  readonly configFile: string;
  readonly binDirectory: string;
  /** The server runs, and loads the commit gate only at its next start. */
  readonly isGatePending: boolean;
  /** Guards it at once. Otherwise its worker does so when it is registered as a node. */
  readonly startsAsNode: boolean;
}

export function guardArchive(server: NewServer): void {
  const { folder, configFile, binDirectory, isGatePending, startsAsNode } = server;
  const setting = settingsInFiles(folder, configFile);
  writeArchiveAccess(folder, setting, startsAsNode);
  const entry = [configFile, join(folder, 'postgresql.auto.conf')]
    .flatMap((file) => readConfigurationFile(file).entries)
    .findLast(({ name }) => name === 'restore_command');
  if (entry === undefined || !isUnguarded(entry.value) || mayNodeReadArchive(folder, setting)) return;
  if (!isGatePending && loadsGuardingGate(binDirectory, setting)) return;
  try {
    replaceValue(entry, withGuard(entry.value));
    printStderr(`note: ${guardAddedText}`);
  } catch (error) {
    printStderr(
      `warning: restore_command could not be disabled on this node, so see pgkeeper check: ${messageOf(error)}`,
    );
  }
}

export function removeGuardFromFiles(entries: readonly FileEntry[]): void {
  for (const entry of entries)
    if (entry.name === 'restore_command' && withoutGuard(entry.value) !== entry.value)
      replaceValue(entry, withoutGuard(entry.value));
}

/** Changes the line itself, because a later line would hide the operator's next edit. */
function replaceValue({ name, path, line }: FileEntry, value: string): void {
  editFile(path, (text) =>
    text
      .split('\n')
      .with(line - 1, settingLine(name, value))
      .join('\n'),
  );
}
