/** Turns the settings of `pgkeeper set` into plain lines of postgresql.conf, for a node that leaves pgkeeper. */

import { existsSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { settingLine } from '../../process/configuration-change.js';
import { parseLine } from '../../process/configuration-file.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { removeEntryAsync, replaceFileAsync, rewriteFileAsync } from '../../process/files/durable-async.js';
import { readUsersFile } from '../../process/files/user-rights.js';
import { bytesOfText, textOfBytes } from '../../process/raw-text.js';
import { mayHoldSecret } from './names.js';
import { reportFileName } from './report.js';
import { isIncludeLine, parseSetFile, setFileOf } from './set-file.js';

const privateFileName = 'postgresql.secrets.conf';

const usersText = (path: string): string => (existsSync(path) ? textOfBytes(readUsersFile(path)) : '');

/** If others can read postgresql.conf, the values that may hold a secret go into a file that it includes. */
async function linesInPlace(configFile: string): Promise<readonly string[]> {
  const values = parseSetFile(usersText(setFileOf(configFile))).flatMap(({ name, value }) =>
    value === null ? [] : [{ isSecret: mayHoldSecret([name, value]), line: settingLine(name, value) }],
  );
  const isOpen = ((await stat(configFile)).mode & 0o044) !== 0;
  const hidden = values.filter(({ isSecret }) => isOpen && isSecret);
  const shown = values.filter((one) => !hidden.includes(one)).map(({ line }) => line);
  if (hidden.length === 0) return shown;
  const file = join(dirname(configFile), privateFileName);
  const { uid, gid } = await stat(setFileOf(configFile));
  // The file may be there from an earlier time in a cluster. The last line of a name wins.
  const earlier = usersText(file)
    .split('\n')
    .filter((line) => line !== '');
  const added = hidden.map(({ line }) => line);
  const all = [...earlier.filter((line) => !added.includes(line)), ...added];
  await replaceFileAsync(file, bytesOfText(`${all.join('\n')}\n`), { uid, gid });
  return [...shown, settingLine('include', privateFileName)];
}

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
    const values = await linesInPlace(configFile);
    const plain = lines.flatMap((raw, at) =>
      at === last ? values : isIncludeLine(parseLine(raw)) ? [] : [raw],
    );
    await rewriteFileAsync(configFile, bytesOfText(plain.join('\n')));
  }
  await removeEntryAsync(setFileOf(configFile));
  await removeEntryAsync(join(path, reportFileName));
}
