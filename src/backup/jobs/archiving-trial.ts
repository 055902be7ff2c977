/** Whether this standby could archive and take backups as master. It would otherwise find that out after a failover. */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { archivingTopic } from '../../cluster/diagnosis/subjects/readiness.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import type { Fault } from '../../postgres/reports/worker-report.js';
import { type TrialRequest, tryArchiving } from '../../process/archive/trial.js';

const queryTimeoutMs = 3000;
const waitMs = 2000;
/** pgBackRest gives up an unreachable storage sooner, and names the cause. */
const hangMs = 90_000;
/** The caller comes every minute. Each trial is a write to the repository, so every second call makes one. */
const validMs = 90_000;

/** Empty if the server would not run it as master. */
export async function readArchiveCommand(client: pg.Client): Promise<string> {
  const sql = `select current_setting('archive_command') as command
    where current_setting('archive_mode') <> 'off' and coalesce(current_setting('archive_library', true), '') = ''`;
  return (await queryWithTimeout(client, sql, [], queryTimeoutMs)).rows[0]?.['command'] ?? '';
}

type Commands = Pick<TrialRequest, 'archiveCommand' | 'backupCommand'>;

export class ArchivingTrial {
  readonly #place: Pick<TrialRequest, 'dataDirectory' | 'node'>;
  #commands = '';
  #running: { readonly abort: AbortController; readonly since: number } | null = null;
  #error: string | null = null;
  #validUntil = 0;

  constructor(dataDirectory: string, node: string) {
    this.#place = { dataDirectory, node };
  }

  /** The last result stands while a trial runs. One runs at a time, so that none pile up on a mount that hangs. */
  async faults(commands: Commands): Promise<readonly Fault[]> {
    if (JSON.stringify(commands) !== this.#commands) this.stop();
    this.#commands = JSON.stringify(commands);
    if (commands.archiveCommand === '' && commands.backupCommand.trim() === '') return [];
    if (this.#running === null && performance.now() >= this.#validUntil)
      await Promise.race([this.#run(commands), delay(waitMs)]);
    const hangs = this.#running !== null && performance.now() - this.#running.since > hangMs;
    const text = hangs ? 'the repository does not answer' : this.#error;
    if (text === null) return [];
    const fix = 'repair the storage, or on that host its mount, its key or the file of the backup tool';
    return [
      {
        topic: archivingTopic,
        failover: 'none',
        text: `could not archive or back up as master: ${text}`,
        fix,
      },
    ];
  }

  /** The next call tries again. */
  expire(): void {
    this.#validUntil = 0;
  }

  stop(): void {
    this.#running?.abort.abort();
    [this.#running, this.#error, this.#validUntil] = [null, null, 0];
  }

  async #run(commands: Commands): Promise<void> {
    const abort = new AbortController();
    this.#running = { abort, since: performance.now() };
    // Only the data directory can make it throw, and a fault there has a finding of its own.
    const error = await tryArchiving({ ...this.#place, ...commands, signal: abort.signal }).catch(() => null);
    if (abort.signal.aborted) return;
    [this.#running, this.#error] = [null, error];
    this.#validUntil = error === null ? performance.now() + validMs : 0;
  }
}
