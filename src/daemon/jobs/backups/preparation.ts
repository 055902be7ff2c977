/**
 * Before an incremental backup, asks whether the backups on which it builds still have their files. pgBackRest does
 * not, and so every backup until the next full one would succeed, and restore nothing.
 */
import type pg from 'pg';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import { findBrokenChain } from '../../../process/archive/lost-files.js';
import { pgBackRestCallOf } from '../../../process/archive/pgbackrest-call.js';
import { Repository } from '../../../process/archive/repository.js';
import { postmasterEnvironment } from '../../../process/postmaster.js';

const queryTimeoutMs = 3000;
/** The backup then begins without an answer, and reports a repository that cannot be read. */
const timeoutMs = 60_000;

export class ChainCheck {
  readonly #dataDirectory: string;
  #state: 'idle' | 'running' | { readonly problem: string | null } = 'idle';

  constructor(dataDirectory: string) {
    this.#dataDirectory = dataDirectory;
  }

  /** Starts the check, and returns null while it runs. The call after a result starts a new one. */
  async poll(client: pg.Client): Promise<{ readonly problem: string | null } | null> {
    const state = this.#state;
    if (state === 'running') return null;
    this.#state = 'idle';
    if (state !== 'idle') return state;
    const { rows } = await queryWithTimeout(client, 'show archive_command', [], queryTimeoutMs);
    const call = pgBackRestCallOf(String(rows[0]?.['archive_command']));
    if (call === null) return { problem: null };
    this.#state = 'running';
    void this.#find(call)
      .catch(() => null)
      .then((problem) => {
        this.#state = { problem };
      });
    return null;
  }

  async #find(call: string): Promise<string | null> {
    const environment = await postmasterEnvironment(this.#dataDirectory);
    const signal = AbortSignal.timeout(timeoutMs);
    return findBrokenChain(new Repository(call, this.#dataDirectory, { environment, signal }));
  }
}
