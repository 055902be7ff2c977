/**
 * `pgkeeper fence-after-boot`: the server's unit runs this before it starts PostgreSQL. A master whose host
 * lost power then starts as a standby, until its worker has found out who is master. Otherwise it could
 * accept writes beside its successor.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { currentInvocation, otherOwnerHint } from '../cluster/connection/server-owner.js';
import { holdNames } from '../core/model/types.js';
import { bareControl } from '../process/bare-control.js';
import { actAsOwnerOf } from '../process/become-owner.js';
import { lastManagedBoot } from '../process/boot-mark.js';
import { removeConflictSlot } from '../process/conflict-slot.js';
import { readUnfinished } from '../process/copy/unfinished-data.js';
import { findDataDirectory, noDataDirectoryMessage } from '../process/data-directory.js';
import { hasServerProcess } from '../process/processes.js';
import { CommandFailure, type ExitCode, exitCodes, wrongUsage } from '../terminal/exit-codes.js';
import { printJson, printStderr } from '../terminal/output.js';
import { messageOf } from '../text/error-text.js';

export interface FenceAfterBootOptions {
  readonly dataDirectory: string;
  readonly json?: boolean;
}

export async function runFenceAfterBoot(options: FenceAfterBootOptions): Promise<ExitCode> {
  // Debian's unit runs this as root.
  actAsOwnerOf(options.dataDirectory);
  const path = readableDirectory(options.dataDirectory);
  const untouched = whyUntouched(path);
  if (untouched === null) fence(path);
  removeConflictSlot(path);
  if (options.json === true) printJson({ fenced: untouched === null, reason: untouched });
  printStderr(
    untouched === null
      ? 'this host has rebooted since a worker managed the server: it starts as a standby, and its worker makes it master again if that is safe'
      : `nothing to do: ${untouched}`,
  );
  return exitCodes.done;
}

function readableDirectory(given: string): string {
  const directory = findDataDirectory(given);
  if (directory !== null) return directory.path;
  const stranger = otherOwnerHint(given, currentInvocation());
  throw wrongUsage(stranger === null ? noDataDirectoryMessage(given) : `${given} cannot be read`, [
    stranger ?? "Name the data directory of the server, or Debian's directory /etc/postgresql/VERSION/NAME.",
  ]);
}

function fence(path: string): void {
  try {
    bareControl(() => path).markFenced(holdNames);
  } catch (error) {
    throw new CommandFailure(
      exitCodes.failed,
      `could not fence the server, so it may start as a master: ${messageOf(error)}`,
      [otherOwnerHint(path, currentInvocation()) ?? []].flat(),
    );
  }
}

function whyUntouched(path: string): string | null {
  const runs = hasServerProcess(path);
  // A half-rewound directory has the other server's files, and may lack standby.signal (rewind.ts). Unless it
  // is fenced, it would start as a second master.
  if (!runs && readUnfinished(path) !== null) return null;
  const boot = lastManagedBoot(path);
  if (boot === 'none') return 'no worker manages this server';
  if (boot === 'this') return 'its worker has managed this server since the last boot';
  for (const name of ['standby.signal', 'recovery.signal'])
    if (existsSync(join(path, name))) return `${name} is there, so it does not start as a master`;
  return runs ? 'the server runs' : null;
}
