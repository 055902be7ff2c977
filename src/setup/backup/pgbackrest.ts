/** Runs pgBackRest as the server's user, with the server's environment. Root would leave locks and logs that only root can open. */
import { existsSync, statSync } from 'node:fs';
import { nearestExisting } from '../../process/disk/free-space.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import { environmentBeside } from '../../process/start-configuration.js';
import { refused } from '../../terminal/exit-codes.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { oneLine } from '../../text/one-line.js';
import { shellWord } from '../../text/shell-word.js';
import { mayWrite, succeedsAs } from '../host/owner.js';
import { optionsOf, stanza } from './config-text.js';
import type { LocalHost } from './local-host.js';

export interface RepositoryState {
  /** Of the cluster that has our stanza. Null if there is no such stanza. */
  readonly systemIdentifier: string | null;
  /** The folder of that cluster's WAL. */
  readonly archive: string | null;
  /** Any stanza has WAL or a backup. */
  readonly isUsed: boolean;
}

export const emptyRepository: RepositoryState = { systemIdentifier: null, archive: null, isUsed: false };

/** One entry of `pgbackrest info`. Its last `db` is the present one. */
interface Stanza {
  readonly name: string;
  readonly status: { readonly code: number; readonly message: string };
  readonly db: readonly { readonly id: number; readonly 'system-id': string; readonly version: string }[];
  readonly archive: readonly { readonly max: string | null }[];
  readonly backup: readonly unknown[];
}

/** Ok, no folder, no backup, no files. */
const readableCodes = [0, 1, 2, 3];
const timeoutMs = 120_000;

/** `info` exits with 0 also if it cannot read the repository, so its output decides. */
export function parseInfo(output: string): RepositoryState {
  const json = /^\[.*\]$/m.exec(output)?.[0];
  if (json === undefined) throw new Error(`pgBackRest has printed no JSON: ${oneLine(output).slice(0, 300)}`);
  // A system identifier has more digits than a number can hold.
  const stanzas = JSON.parse(json.replace(/("system-id":)(\d+)/g, '$1"$2"')) as readonly Stanza[];
  const faulty = stanzas.find(({ status }) => !readableCodes.includes(status.code));
  if (faulty !== undefined)
    throw refused(`pgBackRest cannot read the repository: ${oneLine(faulty.status.message).slice(0, 300)}`, [
      "If it is encrypted, copy pgBackRest's file from a host that uses it.",
    ]);
  const present = stanzas.find(({ name }) => name === stanza)?.db.at(-1);
  return {
    systemIdentifier: present?.['system-id'] ?? null,
    archive: present === undefined ? null : `archive/${stanza}/${present.version}-${present.id}`,
    isUsed: stanzas.some(
      ({ archive, backup }) => backup.length > 0 || archive.some(({ max }) => max !== null),
    ),
  };
}

export class PgBackRest {
  readonly #host: LocalHost;

  constructor(host: LocalHost) {
    this.#host = host;
    // The server does not have the variables of the operator's shell.
    for (const name of Object.keys(process.env)) if (name.startsWith('PGBACKREST_')) delete process.env[name];
  }

  /** `config` is the text of its file. */
  refuseUnusable(config: string): void {
    const { owner, serverConfig } = this.#host;
    if (!succeedsAs(owner, 'sh', ['-c', 'command -v pgbackrest']))
      throw refused('pgBackRest is not installed on this host', [
        'Install it: apt install pgbackrest, or dnf install pgbackrest',
      ]);
    const locks =
      environmentBeside(serverConfig)['PGBACKREST_LOCK_PATH'] ??
      optionsOf(config).get('lock-path') ??
      '/tmp/pgbackrest';
    if (existsSync(locks) && !mayWrite(owner, locks))
      throw refused(`the user ${owner.name} may not write to ${locks}, where pgBackRest keeps its locks`, [
        `Another user has run pgBackRest here. When that has ended: rm -r ${shellWord(locks)}`,
      ]);
  }

  /** With `repository`, the host's file plays no part. */
  async readState(repository?: string): Promise<RepositoryState> {
    const place = repository === undefined ? ['--repo=1'] : ['--no-config', `--repo1-path=${repository}`];
    return parseInfo(await this.#run('info', [...place, '--output=json']));
  }

  /** Only a master can do it online, but a standby's pg_control has the same facts. */
  async createStanza(): Promise<void> {
    await this.#run('stanza-create', [`--stanza=${stanza}`, '--no-online']);
  }

  /** Whether the repository of the host's file has a file whose name begins so. */
  async has(prefix: string, folder?: string): Promise<boolean> {
    const options = [`--stanza=${stanza}`, '--repo=1', `--filter=^${prefix}`];
    const output = await this.#run('repo-ls', options, folder);
    return output.split('\n').some((line) => line.startsWith(prefix));
  }

  async #run(command: string, options: readonly string[], argument?: string): Promise<string> {
    const { dataDirectory, serverConfig, owner } = this.#host;
    const nearest = nearestExisting(dataDirectory);
    let output = '';
    const args = [...options, command, ...(argument === undefined ? [] : [argument])];
    const result = await runProgram('pgbackrest', args, {
      timeoutMs,
      // A path that does not exist stands for postgres.
      asOwnerOf: statSync(nearest).uid === owner.uid ? nearest : `${dataDirectory}/PG_VERSION`,
      environment: environmentBeside(serverConfig),
      readsAll: true,
      onOutput: (text) => {
        output += text;
      },
    });
    if (result.ok) return output;
    throw new Error(maskedMessageOf(describeFailure(`pgbackrest ${command}`, result, timeoutMs)));
  }
}
