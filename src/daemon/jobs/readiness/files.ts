/** The files that a standby needs for an election, and may not touch for weeks before it. */

import { access, constants } from 'node:fs/promises';
import { join } from 'node:path';
import type { Fault } from '../../../postgres/reports/worker-report.js';
import { describeFailure, runProgram } from '../../../process/run-command.js';
import { messageOf } from '../../../text/error-text.js';
import { shellWord } from '../../../text/shell-word.js';

const timeoutMs = 10_000;
/** ALTER SYSTEM and a new timeline write to these. */
const written = [
  '.',
  'postgresql.auto.conf',
  'postgresql.auto.conf.tmp',
  'pg_wal',
  'pg_wal/archive_status',
  'global/pg_control',
];
const listUnwritable =
  'for path; do [ ! -e "$path" ] || { [ -r "$path" ] && [ -w "$path" ]; } || echo "$path"; done';

export async function fileFaults(dataDirectory: string, fencingCommand: string): Promise<readonly Fault[]> {
  return [
    ...(await dataFaults(dataDirectory)),
    ...(await signalFaults(dataDirectory)),
    ...(await fencingFaults(fencingCommand)),
  ];
}

/** The worker does not write the file again: a promotion removes it too, and an operator may mean to detach the server. */
async function signalFaults(dataDirectory: string): Promise<readonly Fault[]> {
  const path = join(dataDirectory, 'standby.signal');
  const error = await access(path).catch((cause: NodeJS.ErrnoException) => cause);
  if (error?.code !== 'ENOENT') return [];
  const text =
    'standby.signal is missing, so its promotion would crash the server, and without the commit gate it would start as a second master';
  return [
    {
      topic: 'standby.signal',
      failover: 'promotion',
      text,
      fix: `as the server's user on that host: touch ${shellWord(path)}`,
    },
  ];
}

/** The kernel is asked as the server's user, so ACLs, attributes and read-only mounts count too. */
async function dataFaults(dataDirectory: string): Promise<readonly Fault[]> {
  const topic = 'data directory';
  const paths = written.map((path) => join(dataDirectory, path));
  const result = await runProgram('/bin/sh', ['-c', listUnwritable, 'sh', ...paths], {
    timeoutMs,
    asOwnerOf: dataDirectory,
    readsAll: true,
  });
  if (!result.ok) {
    const text = `its files could not be examined: ${describeFailure('sh', result, timeoutMs)}`;
    return [{ topic, failover: 'maybe-election', text, fix: 'correct what the error names' }];
  }
  const unwritable = paths.filter((path) => result.output.split('\n').includes(path));
  if (unwritable.length === 0) return [];
  const text = `the server's user may not write to ${unwritable.join(', ')}`;
  return [{ topic, failover: 'election', text, fix: 'correct its owner, mode or mount' }];
}

/** The command cannot be tried. So only a program with an absolute path is looked for, if nothing may run in its place. */
async function fencingFaults(command: string): Promise<readonly Fault[]> {
  const program = /^\s*(\/[\w./-]+)( [^|;\n]*)?$/.exec(command)?.[1];
  if (program === undefined) return [];
  try {
    await access(program, constants.X_OK);
    return [];
  } catch (error) {
    const text = `fencing_command cannot run: ${messageOf(error)}`;
    return [
      {
        topic: 'fencing_command',
        failover: 'promotion',
        text,
        fix: 'install that program there, and make it executable',
      },
    ];
  }
}
