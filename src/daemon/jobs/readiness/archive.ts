/**
 * A standby that reads the archive asks it for the next timeline's history before it follows or is promoted, and
 * waits for the answer without a limit. This trial asks for a history file that no archive has.
 */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { readsArchiveSql } from '../../../core/formats/restore-command.js';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import type { Fault } from '../../../postgres/reports/worker-report.js';
import { runArchiveCommand } from '../../../process/archive/archive-command.js';
import { removeEntryAsync } from '../../../process/files/durable-async.js';
import { postmasterEnvironment } from '../../../process/postmaster.js';

const file = { name: '7FFFFFFF.history', path: 'pg_stat_tmp/pgkeeper.trial' };
const waitMs = 500;
/** An election asks several times, and gives a standby 10 s. */
const slowMs = 5000;
const timeoutMs = 60_000;
/** Another fault makes the check run more often, which must not burden the archive. */
const validMs = 45_000;

const slowArchive: Fault = {
  topic: 'restore_command',
  failover: 'maybe-election',
  text: `its restore_command takes over ${slowMs / 1000} s to report a missing file, and an election waits for it`,
  fix: 'repair the archive, or stop reading it as pgkeeper check shows',
};

/** Empty unless this node reads the archive. A command with %r may remove files there, so it is not tried. */
export async function readRestoreCommand(client: pg.Client): Promise<string> {
  const sql = `select c from current_setting('restore_command') c where ${readsArchiveSql} and strpos(c, '%r') = 0`;
  return (await queryWithTimeout(client, sql, [], slowMs)).rows[0]?.c ?? '';
}

interface Call {
  readonly command: string;
  readonly abort: AbortController;
  tookMs: number | null;
}

export class ArchiveTrial {
  readonly #dataDirectory: string;
  #call: Call | null = null;
  #passed = { command: '', until: 0 };

  constructor(dataDirectory: string) {
    this.#dataDirectory = dataDirectory;
  }

  /**
   * A call that is still running counts as slow, until the caller's next look shows otherwise. One runs at a time, so
   * that processes do not pile up on a mount that hangs.
   */
  async faults(command: string): Promise<readonly Fault[]> {
    if (this.#call?.command !== command) this.stop();
    if (command === '' || (command === this.#passed.command && performance.now() < this.#passed.until))
      return [];
    if (this.#call === null || (this.#call.tookMs ?? 0) > slowMs)
      await Promise.race([this.#start(command), delay(waitMs)]);
    if (this.#call?.tookMs === null) return [slowArchive];
    this.#call = null;
    this.#passed = { command, until: performance.now() + validMs };
    return [];
  }

  stop(): void {
    this.#call?.abort.abort();
    this.#call = null;
  }

  /** Only the time counts. An error may come from the worker's sandbox. */
  async #start(command: string): Promise<void> {
    const call: Call = { command, abort: new AbortController(), tookMs: null };
    this.#call = call;
    const environment = await postmasterEnvironment(this.#dataDirectory).catch(() => ({}));
    const began = performance.now();
    await runArchiveCommand(this.#dataDirectory, command, file, {
      timeoutMs,
      environment,
      signal: call.abort.signal,
    });
    call.tookMs = performance.now() - began;
    await removeEntryAsync(join(this.#dataDirectory, file.path)).catch(() => undefined);
  }
}
