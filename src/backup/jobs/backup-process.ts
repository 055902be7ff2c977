/**
 * One run of backup_command. It outlives its worker, because a backup may take hours. A file in the data directory
 * gives the next worker its process and its result. The run never outlives the postmaster.
 */
import { constants } from 'node:fs';
import { open, readFile } from 'node:fs/promises';
import { getPriority } from 'node:os';
import { dirname, join } from 'node:path';
import { noiseFilter, summaryOf } from '../../process/backup-output.js';
import { type CommandResult, runProgram, shellScript, shellVariables } from '../../process/run-command.js';
import { oneLine } from '../../text/one-line.js';
import { type BackupOutcome, damageMark } from '../sql/backups.js';

/** Backup tools skip names that begin with pgsql_tmp, and pg_rewind does below the top level. */
const fileName = 'pg_logical/pgsql_tmp_backup';
const maxOutputBytes = 4000;
/** The time between SIGTERM and SIGKILL. */
const killDelayMs = 1000;
/** A daemon that the command has started may keep the output open for ever. */
const outputWaitMs = 3000;

/** What pgBackRest, pg_basebackup and WAL-G print about a page with a wrong checksum. They may still exit with 0. */
const damagePattern = '(nvalid page checksum|checksum verification fail|Corruption found in).*';

/** The file gets "STARTED_AT PID", then "EXIT_CODE UNIX_TIME", then the end of the output, and the last such warning. */
const supervisor = `started_at=$1 file=$2 niceness=$3
read -r postmaster < "$PGKEEPER_DATA_DIRECTORY/postmaster.pid" || exit
mask=$(umask); umask 077; rm -f "$file"; exec 3>> "$file"; umask "$mask"
echo "$started_at $$" >&3 || exit
exec > /dev/null 2>&1
case $(cat /proc/self/oom_score_adj) in -*) echo 0 > /proc/self/oom_score_adj ;; esac
(
  trap '' TERM
  while kill -0 "$postmaster" && kill -0 $$; do sleep 1; done
  kill -TERM 0; sleep 1; kill -KILL 0
) &
watcher=$!
{ nice -n "$niceness" /bin/sh -c '${shellScript}' 3>&-; echo "$? $(date +%s)" >&3; } 2>&1 |
  LC_ALL=C sed -E '${noiseFilter}' |
  LC_ALL=C sed -E -e '/${damagePattern}/h' -e '$p' -e '$x' | tail -c ${maxOutputBytes} >&3
kill -KILL $watcher; wait`;

interface RunFile {
  readonly startedAt: number;
  readonly pid: number;
  readonly end: { readonly exitCode: number; readonly at: number; readonly output: string } | null;
}

export class BackupProcess {
  readonly startedAt: number;
  readonly #path: string;
  /** Null once the process has ended, because another one may get the number. */
  #pid: number | null = null;
  #isChild = false;
  #result: CommandResult | null = null;
  #interruption: { readonly reason: string; readonly at: number } | null = null;

  private constructor(dataDirectory: string, startedAt: number) {
    this.#path = join(dataDirectory, fileName);
    this.startedAt = startedAt;
  }

  static start(
    dataDirectory: string,
    startedAt: number,
    command: string,
    environment: Readonly<Record<string, string>>,
  ): BackupProcess {
    const run = new BackupProcess(dataDirectory, startedAt);
    const values = [String(startedAt), run.#path, String(Math.max(0, -getPriority()))];
    run.#isChild = true;
    void runProgram('/bin/sh', ['-c', supervisor, 'pgkeeper-backup', ...values], {
      timeoutMs: null,
      asOwnerOf: dataDirectory,
      environment: { ...environment, ...shellVariables(command) },
      onSpawn: (child) => {
        run.#pid = child.pid ?? null;
        child.unref();
      },
    }).then((result) => {
      run.#pid = null;
      run.#result = result;
    });
    return run;
  }

  /** The run that an earlier worker has left, which may have ended. */
  static async adopt(dataDirectory: string): Promise<BackupProcess | null> {
    const file = await readRunFile(join(dataDirectory, fileName));
    if (file === null) return null;
    const run = new BackupProcess(dataDirectory, file.startedAt);
    if (await isSupervisor(file.pid, file.startedAt)) run.#pid = file.pid;
    return run;
  }

  /** Ends the process group. It returns at once, and needs no disk. */
  interrupt(reason: string): void {
    const pid = this.#pid;
    if (pid === null || this.#interruption !== null) return;
    this.#interruption = { reason, at: Date.now() };
    signalGroup(pid, 'SIGTERM');
    setTimeout(signalGroup, killDelayMs, pid, 'SIGKILL').unref();
  }

  /** Null while the command runs. */
  async outcome(): Promise<BackupOutcome | null> {
    if (!this.#isChild && this.#pid !== null && !(await isSupervisor(this.#pid, this.startedAt)))
      this.#pid = null;
    const isRunning = this.#pid !== null;
    const file = await readRunFile(this.#path);
    const end = file?.startedAt === this.startedAt ? file.end : null;
    if (isRunning && (end === null || Date.now() < end.at + outputWaitMs)) return null;
    const endedAt = end?.at ?? Date.now();
    // The file has whole seconds.
    if (this.#interruption !== null && this.#interruption.at < endedAt + 1000)
      return { state: 'interrupted', endedAt, detail: this.#interruption.reason };
    const damage = new RegExp(`\\w*${damagePattern}`).exec(end?.output ?? '')?.[0];
    if (end?.exitCode === 0)
      return {
        state: 'done',
        endedAt,
        detail: damage === undefined ? summaryOf(end.output) : damageMark + oneLine(damage),
      };
    if (end !== null) {
      const detail = [`exit code ${end.exitCode}`, summaryOf(end.output)].filter(Boolean).join(': ');
      return { state: 'failed', endedAt, detail };
    }
    const result = this.#result;
    if (result === null || result.exit.startsWith('signal'))
      return { state: 'interrupted', endedAt, detail: 'its server stopped, or it was killed' };
    const why = result.ok ? `its result is missing from ${this.#path}` : result.output || result.exit;
    return { state: 'failed', endedAt, detail: oneLine(why) };
  }

  /** A file that stays does no harm: its row is no longer running. */
  async forget(): Promise<void> {
    // On a frozen file system, a thread that writes would keep the worker from exiting.
    await runProgram('rm', ['-f', this.#path], { timeoutMs: null, asOwnerOf: dirname(this.#path) });
  }
}

/** The worker may be root, and the server's user owns the directory. So no link is followed. */
async function readRunFile(path: string): Promise<RunFile | null> {
  const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK).catch(
    (error: NodeJS.ErrnoException) => (error.code === 'ENOENT' ? null : Promise.reject(error)),
  );
  if (file === null) return null;
  const { buffer, bytesRead } = await file
    .read({ buffer: Buffer.alloc(2 * maxOutputBytes) })
    .finally(() => file.close());
  const match = /^(\d{1,14}) (\d+)\n(?:(\d+) (\d{1,11})\n(.*))?/s.exec(buffer.toString('utf8', 0, bytesRead));
  if (match === null) return null;
  const [, startedAt, pid, exitCode, seconds, output = ''] = match;
  const end =
    exitCode === undefined ? null : { exitCode: Number(exitCode), at: Number(seconds) * 1000, output };
  return { startedAt: Number(startedAt), pid: Number(pid), end };
}

async function isSupervisor(pid: number, startedAt: number): Promise<boolean> {
  const words =
    process.platform === 'linux'
      ? await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')
      : (
          await runProgram('ps', ['-ww', '-o', 'args=', '-p', String(pid)], {
            timeoutMs: 5000,
            readsAll: true,
          })
        ).output;
  return words.replaceAll('\0', ' ').includes(` pgkeeper-backup ${startedAt} `);
}

function signalGroup(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(-pid, signal);
  } catch {
    // The group has already exited.
  }
}
