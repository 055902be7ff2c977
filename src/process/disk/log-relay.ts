/** Keeps a log file that lies on a disk of the server from blocking the process that writes it. */
import { spawn } from 'node:child_process';
import { fstatSync, statSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';

/**
 * Returns the function that writes to standard output. Node.js writes to a file synchronously, so a freeze
 * would stop the process at its next log line. If the file is on a disk of the server, `cat` writes it
 * instead.
 */
export function logWriter(dataDirectory: string): (text: string) => void {
  const relay = sharesDisk(dataDirectory) ? startRelay() : null;
  return (text) => void (relay?.writable === true ? relay : process.stdout).write(text);
}

function sharesDisk(dataDirectory: string): boolean {
  try {
    const log = fstatSync(1);
    const paths = [dataDirectory, join(dataDirectory, 'pg_wal')];
    return log.isFile() && paths.some((path) => statSync(path).dev === log.dev);
  } catch {
    return false;
  }
}

function startRelay(): Socket | null {
  try {
    // It ignores the signals that stop a service, and ends after the last line of its input.
    const child = spawn('/bin/sh', ['-c', 'trap "" HUP INT TERM; exec cat'], {
      stdio: ['pipe', 'inherit', 'ignore'],
      cwd: '/',
    });
    child.on('error', () => undefined).unref();
    if (!(child.stdin instanceof Socket)) return null;
    return child.stdin.on('error', () => undefined).unref();
  } catch {
    return null;
  }
}
