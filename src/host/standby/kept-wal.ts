/**
 * Retains the WAL that the new standby will need. The standby first replays
 * everything written during the copy, which can take hours, and streams only then. By that time pg_basebackup
 * has released its slot. A session on the upstream server therefore holds a temporary slot, which disappears
 * with the session however this command ends.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type pg from 'pg';
import { failureText } from '../../cluster/connection/failure-text.js';
import { formatLsn, type Lsn } from '../../core/formats/lsn.js';
import { parseTarget, queryWithTimeout } from '../../postgres/client/connect.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { copyFolderOf, insideCopy } from '../../process/copy/unfinished-data.js';
import { writtenSegments } from '../../process/copy/wal-files.js';
import { refused } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';

const timeoutMs = 10_000;
/** The slot advances with the copy, so that the upstream server retains no more WAL than necessary. */
const maintainEveryMs = 5000;

const makeSql = `select pg_create_physical_replication_slot('pgkeeper_clone_' || pg_backend_pid(), true, true)`;
/** Never moves the slot backwards: that is an error, and an error drops a temporary slot. */
const moveSql = `select pg_replication_slot_advance(slot_name, $1::pg_lsn) from pg_replication_slots
  where slot_name = 'pgkeeper_clone_' || pg_backend_pid() and restart_lsn < $1::pg_lsn`;

export class KeptWal {
  readonly #upstream: string;
  readonly #dataDirectory: string;
  readonly #session = new KeptSession('pgkeeper clone');
  /** The client whose session owns the slot. */
  #holder: pg.Client | null = null;
  #timer: NodeJS.Timeout | undefined;
  #ended = false;
  #isTold = false;

  private constructor(upstream: string, dataDirectory: string) {
    this.#upstream = upstream;
    this.#dataDirectory = dataDirectory;
  }

  /** Retains WAL until `end` is called. `otherWays` are the command's own hints for a server without a free slot. */
  static async on(
    upstream: string,
    dataDirectory: string,
    otherWays: readonly string[] = [],
  ): Promise<KeptWal> {
    const kept = new KeptWal(upstream, dataDirectory);
    try {
      await kept.#tend();
    } catch (error) {
      kept.end();
      const { host, port } = parseTarget(upstream);
      throw refused(
        `${host}:${port} cannot keep the WAL that the new standby will need: ${failureText(classifyFailure(error))}`,
        [
          'The copy needs a temporary slot there, besides that of pg_basebackup (max_replication_slots).',
          'Drop a slot that is not needed, or raise that setting.',
          ...otherWays,
        ],
      );
    }
    kept.#goOn();
    return kept;
  }

  end(): void {
    this.#ended = true;
    clearTimeout(this.#timer);
    this.#session.end();
  }

  #goOn(): void {
    this.#timer = setTimeout(async () => {
      await this.#tend().then(
        () => {
          this.#isTold = false;
        },
        (error: unknown) => this.#tell(error),
      );
      if (!this.#ended) this.#goOn();
    }, maintainEveryMs);
  }

  #tell(error: unknown): void {
    if (this.#ended || this.#isTold) return;
    this.#isTold = true;
    printStderr(
      `could not retain the WAL for the new standby: ${failureText(classifyFailure(error))}; trying again`,
    );
  }

  #tend(): Promise<void> {
    const reached = formatLsn(copiedTo(this.#dataDirectory));
    return this.#session.run(this.#upstream, timeoutMs, async (client) => {
      const ask = (sql: string, values: readonly unknown[] = []) =>
        queryWithTimeout(client, sql, values, timeoutMs);
      if (this.#holder !== client) {
        await ask('set idle_session_timeout = 0');
        await ask(makeSql);
        this.#holder = client;
      }
      await ask(moveSql, [reached]);
    });
  }
}

const nowhere = 0n as Lsn;

/** The start of the last WAL segment in the running copy. The standby will request that segment again. */
function copiedTo(dataDirectory: string): Lsn {
  const folders = [copyFolderOf(dataDirectory), join(dataDirectory, insideCopy)];
  try {
    const copy = folders.find((folder) => existsSync(join(folder, 'pg_wal')));
    return (copy === undefined ? undefined : writtenSegments(copy).at(-1)?.start) ?? nowhere;
  } catch {
    // The copy has just been moved into place.
    return nowhere;
  }
}
