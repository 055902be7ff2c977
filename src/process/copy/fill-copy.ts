/**
 * Fills an empty folder with a base backup of a running server. Uses clone_command if one is set, else
 * pg_basebackup if it is installed, and otherwise the backup functions (backup-functions.ts). Gives up when the
 * source is lost.
 */

import { existsSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '../../text/error-text.js';
import { parseWarnings } from '../program-warnings.js';
import { describeFailure, runProgram } from '../run-command.js';
import { type ProgramAccess, withProgramAccess } from '../secrets.js';
import { copyThroughFunctions } from './backup-functions.js';
import { fillByCommand } from './clone-command.js';
import { type CloneCommand, type FillOptions, usesCommand } from './fill-options.js';
import { flushTree } from './flush-tree.js';
import { withSourceWatch } from './source-watch.js';
import { NoUsableBackup, refuseUselessRepository } from './usable-backup.js';

export function hasBaseBackup(binDirectory: string): boolean {
  return existsSync(join(binDirectory, 'pg_basebackup'));
}

/** Resolves with the name of the method used, when the copy is on the disk. pg_basebackup flushes its own. */
export async function fillCopy(options: FillOptions, folder: string): Promise<string> {
  const { command } = options;
  if (command !== undefined && usesCommand(options)) {
    const clone = (signal: AbortSignal) => tryCommand({ ...options, signal }, command, folder);
    if (await withSourceWatch({ ...options, survivesRestart: true }, clone)) return 'clone_command';
  }
  return withSourceWatch(options, (signal) => fillFromSource({ ...options, signal }, folder));
}

/** False if the command has failed, and the source is to be copied directly. */
async function tryCommand(options: FillOptions, command: CloneCommand, folder: string): Promise<boolean> {
  const { onFailure, onNoBackup = onFailure } = command;
  try {
    if (onNoBackup !== undefined) await refuseUselessRepository(options, command, folder);
    await fillByCommand(options, command, folder);
    await flushTree(folder);
    return true;
  } catch (error) {
    const report = error instanceof NoUsableBackup ? onNoBackup : onFailure;
    if (report === undefined || options.signal?.aborted === true) throw error;
    report(messageOf(error));
    return false;
  }
}

async function fillFromSource(options: FillOptions, folder: string): Promise<string> {
  const { source, signal } = options;
  if (signal?.aborted === true) throw new Error('the copy was interrupted');
  if (!hasBaseBackup(options.binDirectory)) {
    if (options.walDirectory !== undefined) symlinkSync(options.walDirectory, join(folder, 'pg_wal'));
    await copyThroughFunctions(source, folder, options);
    await flushTree(folder);
    return 'backup functions';
  }
  await withProgramAccess(source, folder, (access) => baseBackup(options, folder, access));
  return 'pg_basebackup';
}

async function baseBackup(options: FillOptions, folder: string, access: ProgramAccess): Promise<void> {
  const { signal } = options;
  const program = join(options.binDirectory, 'pg_basebackup');
  const result = await runProgram(program, argumentsOf(options, folder, access.conninfo), {
    timeoutMs: null,
    asOwnerOf: folder,
    environment: { ...access.environment, LC_ALL: 'C' },
    ...(signal === undefined ? {} : { signal }),
    readsAll: true,
    maxCaptured: Infinity,
    onOutput: (text) => reportProgress(text, options.onProgress),
  });
  if (signal?.aborted === true) throw new Error('the copy was interrupted');
  const output = withoutProgress(result.captured);
  if (!result.ok) throw new Error(describeFailure('pg_basebackup', { ...result, output }, null));
  for (const text of parseWarnings(output)) options.onWarning?.(text);
}

function argumentsOf(options: FillOptions, folder: string, source: string): readonly string[] {
  const { rateLimit, slot, tablespaces, walDirectory } = options;
  return [
    '-D',
    folder,
    '-X',
    'stream',
    '-c',
    options.checkpoint ?? 'fast',
    '--no-password',
    '--progress',
    ...(rateLimit === undefined ? [] : ['--max-rate', rateLimit]),
    ...(slot === undefined ? [] : ['--slot', slot]),
    ...(walDirectory === undefined ? [] : ['--waldir', walDirectory]),
    ...(tablespaces ?? []).flatMap((one) => ['--tablespace-mapping', one]),
    '-d',
    source,
  ];
}

/** "  1234/5678 kB (21%), 0/1 tablespace" */
const progressPattern = /(\d+)\/(\d+) kB \(\d+%\)[^\r\n]*/g;

function reportProgress(text: string, onProgress: FillOptions['onProgress']): void {
  const [, done, total] = [...text.matchAll(progressPattern)].at(-1) ?? [];
  if (done !== undefined && total !== undefined)
    onProgress?.({ doneBytes: Number(done) * 1024, totalBytes: Number(total) * 1024 });
}

function withoutProgress(output: string): string {
  return output
    .replace(progressPattern, '')
    .split(/[\r\n]+/)
    .filter((line) => line.trim() !== '')
    .join('\n');
}
