/**
 * Keeps the cluster's HTTP token in the data directory. The master makes it, and the other nodes copy the master's.
 * That also happens while the listener asks for no token, so that scrapers can get it before they need it.
 */

import { readFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { newToken, parseToken, tokenFileName } from '../../http/token.js';
import type { Next } from '../../jobs/scheduler.js';
import type { SharedSession } from '../../jobs/shared-session.js';
import type { Situation } from '../../jobs/situation.js';
import type { Logger } from '../../logging.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { hasCode } from '../../process/files/access.js';
import { replaceFileAsync } from '../../process/files/durable-async.js';
import type { Settings } from '../../settings/settings.js';
import { maskedMessageOf } from '../../text/error-text.js';

export const httpTokenEveryMs = 30_000;
const timeoutMs = 3000;

export interface HttpTokenOptions {
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly logger: Logger;
  readonly masterConninfo: () => string | null;
  readonly sessionOnMaster: SharedSession;
  readonly onHttpToken: () => void;
}

export class HttpToken {
  readonly #options: HttpTokenOptions;
  #announced: string | null = null;

  constructor(options: HttpTokenOptions) {
    this.#options = options;
  }

  async run(): Promise<Next> {
    const { settings, situation, logger, onHttpToken } = this.#options;
    const { http, httpTokenFile, dataDirectory } = settings();
    if (dataDirectory === null) return 'idle';
    const path = join(dataDirectory, tokenFileName);
    // A node without a listener keeps the token too, because the others copy it while that node is master.
    if (httpTokenFile === '' ? http === null : resolve(dataDirectory, httpTokenFile) !== path) return 'idle';
    // A rewind or a copy may be changing the files.
    if (!situation().isServing || !situation().isCalm) return 'busy';
    const own = parseToken(await readFile(path, 'utf8').catch(nullIfMissing));
    const token = (await this.#wanted(own)) ?? own;
    if (token === null) return http?.tokenFile ? 'busy' : 'idle';
    if (token !== own) {
      if (!situation().isServing) return 'busy';
      await replaceFileAsync(path, `${token}\n`);
      logger.info(`the HTTP token is stored in ${path}`);
    }
    if (token !== this.#announced) onHttpToken();
    this.#announced = token;
    return 'idle';
  }

  /** Null while the master has none, or does not answer. */
  async #wanted(own: string | null): Promise<string | null> {
    const { settings, situation, logger, masterConninfo, sessionOnMaster } = this.#options;
    const source = settings().httpTokenSource;
    if (source !== '') {
      const given = parseToken(await readFile(source, 'utf8'));
      if (given === null) throw new Error(`${source} must hold one token of printable ASCII characters`);
      return given;
    }
    if (situation().isMaster) return own ?? newToken();
    const master = masterConninfo();
    if (master === null) return null;
    return tokenOn(master, sessionOnMaster).catch((error: unknown) => {
      logger.debug(`cannot read the master's HTTP token: ${maskedMessageOf(error)}`);
      return null;
    });
  }
}

function nullIfMissing(error: unknown): null {
  if (hasCode(error, 'ENOENT')) return null;
  throw error;
}

async function tokenOn(conninfo: string, shared: SharedSession): Promise<string | null> {
  const sql = `select pg_read_binary_file('${tokenFileName}', 0, 8192, true) as bytes`;
  const { rows } = await shared.use((session) =>
    session.run(conninfo, timeoutMs, (client) => queryWithTimeout(client, sql, [], timeoutMs)),
  );
  return parseToken(rows[0]?.bytes?.toString() ?? null);
}
