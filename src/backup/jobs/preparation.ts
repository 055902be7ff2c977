/**
 * Asks pgBackRest's repository before a backup, beside the worker's loop. An incremental backup needs the files of those
 * on which it builds. pgBackRest does not look, and so every backup until the next full one would restore nothing.
 */
import type pg from 'pg';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { findBrokenChain } from '../../process/archive/lost-files.js';
import { misreadVariable } from '../../process/archive/passphrase.js';
import { pgBackRestCallOf } from '../../process/archive/pgbackrest-call.js';
import { NoStanza, Repository } from '../../process/archive/repository.js';
import { postmasterEnvironment } from '../../process/postmaster.js';

const queryTimeoutMs = 3000;
/** The backup then begins without an answer, and reports a repository that cannot be read. */
const timeoutMs = 60_000;

export interface Needs {
  readonly chain: boolean;
  /** Creates the stanza if it is missing. */
  readonly stanza: boolean;
}

export interface Prepared {
  /** Why the backup must be full. */
  readonly problem: string | null;
}

export class BackupPreparation {
  readonly #dataDirectory: string;
  #state: 'idle' | 'running' | PromiseSettledResult<Prepared> = 'idle';

  constructor(dataDirectory: string) {
    this.#dataDirectory = dataDirectory;
  }

  /** Starts the work, and returns null while it runs. The call after a result starts anew. Throws if no stanza can be created. */
  async poll(client: pg.Client, needs: Needs): Promise<Prepared | null> {
    const state = this.#state;
    if (!needs.chain && !needs.stanza) return { problem: null };
    if (state === 'running') return null;
    this.#state = 'idle';
    if (state !== 'idle') return state.status === 'fulfilled' ? state.value : Promise.reject(state.reason);
    const { rows } = await queryWithTimeout(client, 'show archive_command', [], queryTimeoutMs);
    const call = pgBackRestCallOf(String(rows[0]?.['archive_command']));
    if (call === null) return { problem: null };
    this.#state = 'running';
    void Promise.allSettled([this.#prepare(call, needs)]).then(([result]) => {
      this.#state = result;
    });
    return null;
  }

  async #prepare(call: string, needs: Needs): Promise<Prepared> {
    const environment = await postmasterEnvironment(this.#dataDirectory);
    const signal = AbortSignal.timeout(timeoutMs);
    const repository = new Repository(call, this.#dataDirectory, { environment, signal });
    const found = needs.stanza ? await repository.backups(null).catch((error: unknown) => error) : null;
    if (!(found instanceof NoStanza))
      return { problem: needs.chain ? await findBrokenChain(repository).catch(() => null) : null };
    const misread = misreadVariable(environment);
    if (misread !== null) throw new Error(`the stanza was not created: ${misread}`);
    await repository.run('--no-online', 'stanza-create');
    return { problem: 'a new stanza' };
  }
}
