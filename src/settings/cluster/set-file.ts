/**
 * The file into which a worker writes the settings of `pgkeeper set`. It lies beside postgresql.conf, which
 * includes it. A rewind or a fresh copy keeps both, as it keeps every configuration file. Each line carries
 * the time of its change, so the file itself records what has been applied.
 */

import { lstat, open, readFile, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { SettingRow } from '../../postgres/registry/cluster-settings.js';
import { settingLine } from '../../process/configuration-change.js';
import { parseLine } from '../../process/configuration-file.js';
import { extendFileAsync, replaceFileAsync } from '../../process/files/durable-async.js';
import { readUsersFile } from '../../process/files/user-rights.js';

export const setFileName = 'pgkeeper.set.conf';
export const includeLine = `include_if_exists = '${setFileName}'  # written by pgkeeper set; keep this line last`;
const heading = '# Written by "pgkeeper set". Change these values with that command, not here.';

export type SetLine = Pick<SettingRow, 'name' | 'value' | 'setAt'>;

export function setFileOf(configFile: string): string {
  return join(dirname(configFile), setFileName);
}

export function formatSetFile(lines: readonly SetLine[]): string {
  const texts = lines.map(({ name, value, setAt }) =>
    value === null ? `# ${name} reset ${setAt}` : `${settingLine(name, value)}  # ${setAt}`,
  );
  return `${[heading, ...texts].join('\n')}\n`;
}

export function parseSetFile(text: string): readonly SetLine[] {
  return text.split('\n').flatMap((raw): SetLine[] => {
    const [, name, resetAt] = /^# (\S+) reset (\S+)$/.exec(raw) ?? [];
    if (name !== undefined && resetAt !== undefined) return [{ name, value: null, setAt: resetAt }];
    const line = parseLine(raw);
    return line ? [{ ...line, setAt: /# (\S+Z)$/.exec(raw)?.[1] ?? '' }] : [];
  });
}

/**
 * The rows that the file lacks. After a rewind or a restore the file can be newer than the table. Such a line
 * stays until replay has passed its time, so that the server does not go through old values again.
 */
export function unappliedRows(
  rows: readonly SetLine[],
  lines: readonly SetLine[],
  replayedUntil: string | null,
): readonly SetLine[] {
  return rows.filter((row) => {
    const line = lines.find(({ name }) => name === row.name);
    if (line === undefined) return true;
    if (line.setAt === row.setAt) return line.value !== row.value;
    return line.setAt < row.setAt || replayedUntil === null || replayedUntil >= line.setAt;
  });
}

export async function readFileIfExists(path: string): Promise<string> {
  return readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return '';
    throw error;
  });
}

/** Only the server's user may read the file, because a value may hold a key or a password. */
export async function writeSetFile(
  dataDirectory: string,
  configFile: string,
  lines: readonly SetLine[],
): Promise<void> {
  const { uid, gid } = await stat(dataDirectory);
  await replaceFileAsync(setFileOf(configFile), formatSetFile(lines), { uid, gid });
}

/** Release 0.3.0 gave the file the mode of postgresql.conf. Returns true if that had to be corrected. */
export async function hideSetFile(dataDirectory: string, configFile: string): Promise<boolean> {
  const path = setFileOf(configFile);
  const found = await lstat(path).catch(() => null);
  if (found?.isFile() !== true || (found.mode & 0o077) === 0) return false;
  const { uid, gid } = await stat(dataDirectory);
  await replaceFileAsync(path, readUsersFile(path), { uid, gid });
  return true;
}

export function isIncludeLine(line: ReturnType<typeof parseLine>): boolean {
  return line?.name === 'include_if_exists' && line.value === setFileName;
}

/** Appends the include line, unless it is there and no later line can override the file. */
export async function includeSetFile(configFile: string, mustBeLast: boolean): Promise<boolean> {
  const lines = (await readFile(configFile, 'utf8')).split('\n').flatMap((raw) => parseLine(raw) ?? []);
  const at = lines.findLastIndex(isIncludeLine);
  if (at >= 0 && !(mustBeLast && at < lines.length - 1)) return false;
  await extendFileAsync(configFile, `\n${includeLine}\n`);
  return true;
}

/**
 * Blanks the lines of these settings in postgresql.auto.conf, which would override the file. Returns their
 * names.
 *
 * The file is changed in place. Replacing it could undo a concurrent ALTER SYSTEM, by which workers store a
 * ballot or a commit hold. The first byte alone makes the line a comment, so no reader sees half a line.
 */
export async function removeOverrides(
  autoFile: string,
  names: readonly string[],
): Promise<readonly string[]> {
  const file = await open(autoFile, 'r+').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null;
    throw error;
  });
  if (file === null) return [];
  const removed: string[] = [];
  try {
    let offset = 0;
    for (const raw of (await file.readFile('latin1')).split('\n')) {
      const name = parseLine(raw)?.name;
      if (name !== undefined && names.includes(name)) {
        await file.write('#', offset);
        // Otherwise a power cut could leave the start of the line, with a quote that never ends.
        await file.sync();
        await file.write(' '.repeat(raw.length - 1), offset + 1);
        removed.push(name);
      }
      offset += raw.length + 1;
    }
    if (removed.length > 0) await file.sync();
  } finally {
    await file.close();
  }
  return removed;
}
