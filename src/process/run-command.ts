/**
 * Runs a program or a shell command with a deadline and captured output. As root it runs as the owner of the
 * data directory, since PostgreSQL's programs refuse root.
 */

import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import { messageOf } from '../text/error-text.js';
import { shellWord } from '../text/shell-word.js';
import { idsOf, lookUpAccount } from './accounts.js';
import { hasPgBackRestError, summaryOf } from './backup-output.js';
import { asRoot, borrowedUser, ownHome, wasStartedAsRoot } from './change-user.js';
import { ownerOfServers } from './default-owner.js';
import type { Ids } from './files/access.js';
import { resolveRoute } from './files/route.js';
import { isForPrograms } from './passed-variables.js';
import { shellCommandOf } from './raw-text.js';

export interface CommandResult {
  readonly ok: boolean;
  /** Last lines of stdout and stderr together. */
  readonly output: string;
  /** The first `maxCaptured` characters of stdout and stderr together, unchanged. */
  readonly captured: string;
  readonly timedOut: boolean;
  /** Null if a signal has ended the program, or if it could not be started. */
  readonly exitCode: number | null;
  /** How it has ended, for a message. */
  readonly exit: string;
}

export interface CommandOptions {
  /** Null means no limit, for a program that the caller watches in another way. */
  readonly timeoutMs: number | null;
  readonly environment?: Readonly<Record<string, string>>;
  /** Runs as the owner of that path when this process is root. */
  readonly asOwnerOf?: string;
  /** With borrowed rights, every program runs as their user, unless this is set. Only for what root has chosen. */
  readonly keepsRoot?: boolean;
  /** Default: the root directory, so that the program keeps no file system busy. */
  readonly cwd?: string;
  /** Written to stdin. Unlike arguments and variables, it shows in no process list. */
  readonly input?: string;
  /** How much of the output `captured` gets. Default: nothing. */
  readonly maxCaptured?: number;
  /** All of stdout and stderr, in pieces as they come. A piece may end in the middle of a line. */
  readonly onOutput?: (text: string) => void;
  /** Waits for the end of the output. Only for programs that leave no process running. */
  readonly readsAll?: boolean;
  /** Kills the program and the processes that it has started. */
  readonly signal?: AbortSignal;
  /** The child leads a process group. */
  readonly onSpawn?: (child: ChildProcess) => void;
}

const keptOutput = 4000;

function identityOf({
  asOwnerOf: path,
  keepsRoot,
}: Pick<CommandOptions, 'asOwnerOf' | 'keepsRoot'>): Partial<Ids> {
  const borrowed = borrowedUser();
  if (borrowed !== null) return keepsRoot === true ? {} : borrowed;
  if (path === undefined || process.getuid?.() !== 0) return {};
  const { uid, gid } = ownerOf(path);
  if (uid !== 0) return { uid, gid };
  // Another user may have replaced the folder by a link to one of root's.
  const chooser = resolveRoute(path).uid;
  return chooser === null ? {} : idsOf(chooser);
}

const knownOwners = new Map<string, Ids>();

/** A hook must also run when the disk of the data directory is lost. */
function ownerOf(path: string): Ids {
  try {
    const { uid, gid } = statSync(path);
    knownOwners.set(path, { uid, gid });
    return { uid, gid };
  } catch {
    return knownOwners.get(path) ?? ownerOfServers() ?? idsOf(65_534);
  }
}

const setpriv = '/usr/bin/setpriv';

/** The options of spawn for a child that is root, also while this process has borrowed rights. */
export const ownIdentity = (): Partial<Ids> => (borrowedUser() === null ? {} : { uid: 0, gid: 0 });

/**
 * Calls `start` so that the program runs as that user. It switches with setpriv (util-linux) if possible, and otherwise
 * with spawn, which drops supplementary groups. A server needs those: on Debian its TLS key is readable by the group ssl-cert.
 */
export function startAs<T>(
  { uid, gid }: Partial<Ids>,
  program: string,
  args: readonly string[],
  start: (program: string, args: readonly string[], identity: Partial<Ids>) => T,
): T {
  if (uid === undefined || gid === undefined) return start(program, args, ownIdentity());
  // With borrowed rights, spawn would change only the effective user.
  if (!existsSync(setpriv)) return asRoot(() => start(program, args, { uid, gid }));
  const groups = lookUpAccount(uid) === null ? '--clear-groups' : '--init-groups';
  return start(setpriv, [`--reuid=${uid}`, `--regid=${gid}`, groups, '--', program, ...args], ownIdentity());
}

/** The variables of this process that a program of another user gets. */
export const variablesForOthers = (): NodeJS.ProcessEnv =>
  Object.fromEntries(Object.entries(process.env).filter(([name]) => isForPrograms(name)));

/**
 * setpriv starts as root, and the server's user may have chosen a variable such as LD_PRELOAD. So a shell sets all
 * variables but PostgreSQL's and pgkeeper's after the switch. They travel in a variable, because arguments are public.
 */
function withLateEnvironment(
  program: string,
  args: readonly string[],
  options: CommandOptions,
): { program: string; args: readonly string[]; options: CommandOptions } {
  const all = Object.entries(options.environment ?? {});
  const isEarly = ([name]: readonly [string, string]): boolean => /^(PG|LC_|LANG|HOME$)/.test(name);
  if (all.every(isEarly)) return { program, args, options };
  const late = all.filter((one) => !isEarly(one) && /^[a-z_]\w*$/i.test(one[0]));
  const exports = late.map(([name, value]) => `export ${name}=${shellWord(value)};`).join('');
  return {
    program: '/bin/sh',
    args: ['-c', 'eval "$PGKEEPER_EXPORTS"; unset PGKEEPER_EXPORTS; exec "$@"', 'sh', program, ...args],
    options: {
      ...options,
      environment: { ...Object.fromEntries(all.filter(isEarly)), PGKEEPER_EXPORTS: exports },
    },
  };
}

function environmentFor(options: CommandOptions, otherUser: boolean): NodeJS.ProcessEnv {
  const own = Object.entries(otherUser ? variablesForOthers() : { ...process.env, HOME: ownHome() });
  // A server outlives its worker and passes its environment on, so it must not get the worker's settings and
  // passwords. With PGHOSTADDR it would stream from that address, whatever host primary_conninfo names.
  const isForServers = ([name]: readonly [string, unknown]) =>
    !/^(PGKEEPER_|PGPASSWORD$|PGHOSTADDR$)/.test(name);
  const inherited = options.asOwnerOf === undefined ? own : own.filter(isForServers);
  const environment: NodeJS.ProcessEnv = { ...Object.fromEntries(inherited), ...options.environment };
  // libpq looks for .pgpass in HOME first; without it, in the home of the user it runs as.
  if (otherUser) delete environment['HOME'];
  return environment;
}

/** When memory or processes run out, spawn throws or returns a child without pipes. */
function started(
  user: Partial<Ids>,
  program: string,
  args: readonly string[],
  options: SpawnOptions,
): ChildProcess | Error {
  try {
    return startAs(user, program, args, (file, words, ids) => spawn(file, words, { ...options, ...ids }));
  } catch (error) {
    return new Error(messageOf(error));
  }
}

/**
 * Starts a program that this process talks to through stdin and stdout, and that does not keep it alive.
 * Returns null, or a child whose pipes close, if the program cannot be started.
 */
export function startResident(
  program: string,
  args: readonly string[],
  asOwnerOf: string,
): ChildProcess | null {
  const identity = identityOf({ asOwnerOf });
  const child = started(identity, program, args, {
    cwd: '/',
    env: environmentFor({ timeoutMs: null, asOwnerOf }, identity.uid !== undefined),
    stdio: ['pipe', 'pipe', 'ignore'],
    detached: true,
  });
  if (child instanceof Error) return null;
  child.on('error', () => child.stdout?.destroy()).unref();
  return child;
}

/** Never rejects: a program that cannot be started is a result too. */
export function runProgram(
  program: string,
  args: readonly string[],
  options: CommandOptions,
): Promise<CommandResult> {
  const identity = identityOf(options);
  const inner =
    identity.uid === undefined ? { program, args, options } : withLateEnvironment(program, args, options);
  return new Promise((resolve) => {
    const { maxCaptured = 0 } = options;
    let output = '';
    let captured = '';
    let timedOut = false;
    const child = started(identity, inner.program, inner.args, {
      cwd: options.cwd ?? '/',
      env: environmentFor(inner.options, identity.uid !== undefined),
      stdio: [options.input === undefined ? 'ignore' : 'pipe', 'pipe', 'pipe'],
      // A separate process group, so that the deadline also kills what the command has started.
      detached: true,
    });
    if (child instanceof Error) {
      resolve({ ok: false, output: '', captured, timedOut: false, exitCode: null, exit: child.message });
      return;
    }
    options.onSpawn?.(child);
    // A program that ends without reading says why in its result.
    child.stdin?.on('error', () => undefined).end(options.input);
    const take = (text: string) => {
      options.onOutput?.(text);
      captured += text.slice(0, maxCaptured - captured.length);
      output = (output + text).slice(-keptOutput);
    };
    child.stdout?.setEncoding('utf8').on('data', take);
    child.stderr?.setEncoding('utf8').on('data', take);
    const timer =
      options.timeoutMs === null
        ? undefined
        : setTimeout(() => {
            timedOut = true;
            endGroup(child.pid);
          }, options.timeoutMs);
    const abort = () => endGroup(child.pid);
    options.signal?.addEventListener('abort', abort);
    if (options.signal?.aborted === true) abort();
    const finish = (exitCode: number | null, exit: string) => {
      clearTimeout(timer);
      options.signal?.removeEventListener('abort', abort);
      child.stdout?.destroy();
      child.stderr?.destroy();
      resolve({ ok: exitCode === 0 && !timedOut, output: output.trim(), captured, timedOut, exitCode, exit });
    };
    child.on('error', (error) => finish(null, error.message));
    // The default is 'exit', because a server started by the command keeps the pipes open forever.
    child.on(options.readsAll === true ? 'close' : 'exit', (code: number | null, signal: string | null) => {
      const exit = code === null ? `signal ${signal}` : `exit code ${code}`;
      // Another child's signal can reap this one before its last output was polled. The loop's next turn reads that.
      setImmediate(() => setImmediate(finish, code, exit));
    });
  });
}

/** A script that runs the command in `shellVariables`. A command can hold a secret, and arguments are public. */
export const shellScript = 'eval "unset PGKEEPER_SCRIPT; $PGKEEPER_SCRIPT"';

export function shellVariables(command: string): Readonly<Record<string, string>> {
  return { PGKEEPER_SCRIPT: shellCommandOf(command) };
}

export function runShell(command: string, options: CommandOptions): Promise<CommandResult> {
  const environment = { ...options.environment, ...shellVariables(command) };
  return runProgram('/bin/sh', ['-c', shellScript], { ...options, environment });
}

/**
 * The options for a shell command from the settings. Whoever can change the server's settings is not root, so root
 * runs such a command as the server's owner. `callersCommands` come from this process's flags, environment or file.
 */
export function runnerFor(
  command: string,
  dataDirectory: string,
  callersCommands: readonly string[] = [],
): Pick<CommandOptions, 'asOwnerOf' | 'keepsRoot'> {
  if (!wasStartedAsRoot) return {};
  return callersCommands.includes(command) ? { keepsRoot: true } : { asOwnerOf: dataDirectory };
}

function endGroup(pid: number | undefined): void {
  if (pid === undefined) return;
  try {
    process.kill(-pid, 'SIGKILL');
  } catch {
    // The group has already exited.
  }
}

/** Describes a failed command in one line, for an error message. */
export function describeFailure(what: string, result: CommandResult, timeoutMs: number | null): string {
  const how = result.timedOut ? `not finished in ${timeoutMs} ms` : result.exit;
  const { output } = result;
  const end = hasPgBackRestError(output) ? summaryOf(output) : output.split('\n').slice(-5).join(' | ');
  return `${what}: ${how}${end === '' ? '' : `: ${end}`}`;
}
