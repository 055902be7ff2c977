/** Turns the settings of `pgkeeper set` into plain lines of postgresql.conf, for a node that leaves pgkeeper. */

import { join } from 'node:path';
import { settingLine } from '../../process/configuration-change.js';
import { parseLine } from '../../process/configuration-file.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { removeEntryAsync, rewriteFileAsync } from '../../process/files/durable-async.js';
import { readUsersFile } from '../../process/files/user-rights.js';
import { bytesOfText, textOfBytes } from '../../process/raw-text.js';
import { reportFileName } from './report.js';
import { isIncludeLine, parseSetFile, setFileOf, textIfThere } from './set-file.js';

/**
 * The values take the place of the include line, so the same ones stay in force and no reload is needed. The
 * worker must be stopped, or it writes its files again. It is safe to repeat.
 */
export async function keepAsPlainSettings({
  path,
  configFile,
}: Pick<DataDirectory, 'path' | 'configFile'>): Promise<void> {
  const lines = textOfBytes(readUsersFile(configFile)).split('\n');
  const last = lines.findLastIndex((raw) => isIncludeLine(parseLine(raw)));
  if (last >= 0) {
    const values = parseSetFile(await textIfThere(setFileOf(configFile))).flatMap(({ name, value }) =>
      value === null ? [] : [settingLine(name, value)],
    );
    const plain = lines.flatMap((raw, at) =>
      at === last ? values : isIncludeLine(parseLine(raw)) ? [] : [raw],
    );
    await rewriteFileAsync(configFile, bytesOfText(plain.join('\n')));
  }
  await removeEntryAsync(setFileOf(configFile));
  await removeEntryAsync(join(path, reportFileName));
}
