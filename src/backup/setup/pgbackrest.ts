/** Runs pgBackRest as the server's user, with the server's environment. Root would leave locks and logs that only root can open. */
import { randomUUID } from 'node:crypto';
import { existsSync, statSync } from 'node:fs';
import { mayWrite, succeedsAs } from '../../host/machine/owner.js';
import { noStanzaCodes, parseJson, readableCodes } from '../../process/archive/repository.js';
import { causeOf, summaryOf } from '../../process/backup-output.js';
import { actingAs } from '../../process/change-user.js';
import { nearestExisting } from '../../process/disk/free-space.js';
import { runProgram } from '../../process/run-command.js';
import { environmentBeside } from '../../process/start-configuration.js';
import { CommandFailure, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { oneLine } from '../../text/one-line.js';
import { shellWord } from '../../text/shell-word.js';
import { linesOf, type Options, optionsOf, stanza } from './config-text.js';
import type { LocalHost } from './local-host.js';
import { firstReleaseWith, refuseUnsupported } from './own-options.js';
import { hintsFor } from './tool-errors.js';

export interface RepositoryState {
  /** Of the cluster that has our stanza. Null if there is no such stanza. */
  readonly systemIdentifier: string | null;
  /** The folder of that cluster's WAL. */
  readonly archive: string | null;
  /** Our stanza has WAL or a backup in any repository, or another stanza has WAL. */
  readonly isUsed: boolean;
  /** A further repository of the user's file has no stanza yet. */
  readonly isStanzaPartial?: boolean;
}

export const emptyRepository: RepositoryState = { systemIdentifier: null, archive: null, isUsed: false };

interface Status {
  readonly code: number;
  readonly message: string;
}

/** One entry of `pgbackrest info`. The last `db` of a repository is its present one. */
interface Stanza {
  readonly status: Status;
  readonly repo?: readonly { readonly key: number; readonly status: Status }[];
  readonly db: readonly {
    readonly id: number;
    readonly 'repo-key'?: number;
    readonly 'system-id': string;
    readonly version: string;
  }[];
  readonly archive: readonly { readonly max: string | null }[];
  readonly backup: readonly unknown[];
}

interface ScratchFile {
  readonly name: string;
  readonly text: string;
}

/** The first release 2.N of pgBackRest that supports each major version of PostgreSQL. */
export const firstRelease: Readonly<Record<number, number>> = {
  14: 35,
  15: 41,
  16: 46,
  17: 53,
  18: 55,
  19: 59,
};

const timeoutMs = 120_000;

/** `info` exits with 0 also if it cannot read the repository, so its output decides. */
export function parseInfo(output: string): RepositoryState {
  const [ours] = parseJson<readonly Stanza[]>(output);
  if (ours === undefined) return emptyRepository;
  const { status, repo = [{ key: 1, status }], db, archive, backup } = ours;
  const faulty = repo.find((one) => ![...readableCodes, ...noStanzaCodes].includes(one.status.code));
  if (faulty !== undefined) {
    const cause = oneLine(causeOf(faulty.status.message));
    const which = faulty.key === 1 ? 'the repository' : `repo${faulty.key}`;
    throw refused(`pgBackRest cannot read ${which}: ${cause}`, hintsFor(cause));
  }
  const presentIn = (key: number) => db.findLast((one) => (one['repo-key'] ?? 1) === key);
  const present = presentIn(1);
  return {
    systemIdentifier: present?.['system-id'] ?? null,
    archive: present === undefined ? null : `archive/${stanza}/${present.version}-${present.id}`,
    isUsed: backup.length > 0 || archive.some(({ max }) => max !== null),
    ...(repo.some(({ key }) => key !== 1 && presentIn(key) === undefined) ? { isStanzaPartial: true } : {}),
  };
}

export class PgBackRest {
  readonly #host: LocalHost;
  readonly #options: Options | null;

  /** If `options` are given, pgBackRest uses them instead of this host's configuration file. */
  constructor(host: LocalHost, options: Options | null = null) {
    this.#host = host;
    this.#options = options;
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

  /** The N of release 2.N. */
  async release(): Promise<number> {
    const { owner, serverConfig } = this.#host;
    const options = { timeoutMs, environment: environmentBeside(serverConfig) };
    const { output } = await actingAs(owner, () => runProgram('pgbackrest', ['version'], options));
    return Number(/\b2\.(\d+)/.exec(output)?.[1] ?? Infinity);
  }

  /** pgBackRest itself would fail only at the stanza or at the first segment, after the host has been changed. */
  async refuseOlderThan(major: number): Promise<void> {
    const release = await this.release();
    const needed = firstRelease[major] ?? 0;
    if (release < needed)
      throw refused(`pgBackRest 2.${release} does not support PostgreSQL ${major}; nothing was changed`, [
        `Install pgBackRest 2.${needed} or newer on every host, for example from the PostgreSQL project's package repository.`,
      ]);
  }

  async readState(): Promise<RepositoryState> {
    // pgBackRest repeats a refused request for several times its timeout, which is a minute by default.
    const info = (seconds: number): Promise<string> =>
      this.#run('info', ['--output=json', `--io-timeout=${seconds}`]);
    const quick = await info(2);
    const output = /timeout after|timed out/.test(quick) ? await info(10) : quick;
    const unknown = /configuration file contains invalid option '([\w-]+)'/.exec(output)?.[1];
    if (unknown !== undefined && this.#options !== null)
      throw wrongUsage(`--secrets-file: this pgBackRest does not know the option ${unknown}`);
    const state = parseInfo(output);
    // An old release does not see block increments in the catalogue, and would fail in the middle of a restore.
    const release = state.isUsed ? await this.release() : Infinity;
    if (release < firstReleaseWith['repo1-block']) {
      const hasBlocks = /"backup-info-repo-size-map":/.test(await this.read(`backup/${stanza}/backup.info`));
      refuseUnsupported(new Map([['repo1-block', hasBlocks ? 'y' : 'n']]), release);
    }
    return { ...state, isUsed: state.isUsed || (await this.#hasOtherWal()) };
  }

  /** A backup that is still running does not count. */
  async hasBackup(): Promise<boolean> {
    const [ours] = parseJson<readonly Stanza[]>(await this.#run('info', ['--output=json']));
    return (ours?.backup.length ?? 0) > 0;
  }

  /** `info` without a stanza would ignore the options in [main], and fail at a stanza with another passphrase. */
  async #hasOtherWal(): Promise<boolean> {
    for (const name of await this.list('', 'archive'))
      if (name !== stanza && (await this.list('[0-9.]+-[0-9]+$', `archive/${name}`)).length > 0) return true;
    return false;
  }

  /** Only a master can do it online, but a standby's pg_control has the same facts. */
  async createStanza(): Promise<void> {
    const server = this.#options === null ? [] : [`--pg1-path=${this.#host.dataDirectory}`];
    await this.#run('stanza-create', [...server, '--no-online']);
  }

  /** The names in a folder of the first repository whose start matches `pattern`. */
  async list(pattern: string, folder?: string): Promise<readonly string[]> {
    const output = await this.#run('repo-ls', ['--repo=1', '--output=json', `--filter=^${pattern}`], folder);
    return Object.keys(parseJson<object>(output)).filter((name) => name !== '.');
  }

  async has(prefix: string, folder?: string): Promise<boolean> {
    return (await this.list(prefix, folder)).length > 0;
  }

  /** pgBackRest decrypts the files of the archive, and could not choose a passphrase for one at the top. */
  read(path: string): Promise<string> {
    return this.#run('repo-get', ['--repo=1', ...(path.includes('/') ? [] : ['--raw'])], path);
  }

  /** Puts a file beside the archive's history files, or replaces it. That needs the stanza, but no server. */
  async push(name: string, text: string): Promise<void> {
    const options = ['--no-archive-async', '--reset-archive-push-queue-max', '--reset-pg1-path'];
    await this.#run('archive-push', options, { name, text });
  }

  /** Creates and deletes a stanza, as expiry must be able to delete. It would not get the options in [main]. */
  async tryDeleting(): Promise<void> {
    const other = [`--stanza=pgkeeper-probe-${randomUUID()}`, '--log-level-file=off'];
    const server = `--pg1-path=${this.#host.dataDirectory}`;
    await this.#run('stanza-create', [...other, server, '--no-online']);
    await this.#run('stop', other);
    await this.#run('stanza-delete', [...other, server, '--repo=1', '--force']);
  }

  /** The argument is a path in the repository, or a file that exists while the command runs. */
  async #run(command: string, options: readonly string[], argument?: string | ScratchFile): Promise<string> {
    const { dataDirectory, serverConfig, owner } = this.#host;
    const nearest = nearestExisting(dataDirectory);
    const ours = options.some((one) => one.startsWith('--stanza=')) ? [] : [`--stanza=${stanza}`];
    const args = [...ours, '--log-level-console=warn', ...options, command];
    // The secrets come through a pipe, so they are in no process list and leave no file. Node.js's own is a socket.
    const call = this.#options === null ? 'pgbackrest "$@"' : 'cat | pgbackrest --config=/dev/stdin "$@"';
    const script =
      typeof argument === 'object'
        ? `d=$(mktemp -d) || exit; trap 'rm -r "$d"' EXIT; f=$d/${shellWord(argument.name)}; printf %s ${shellWord(argument.text)} >"$f" && ${call} "$f"`
        : `${call} ${argument === undefined ? '' : shellWord(argument)}`;
    const result = await runProgram('/bin/sh', ['-c', script, 'sh', ...args], {
      timeoutMs,
      // A path that does not exist stands for postgres.
      asOwnerOf: statSync(nearest).uid === owner.uid ? nearest : `${dataDirectory}/PG_VERSION`,
      environment: environmentBeside(serverConfig),
      input: ['[global]', ...linesOf(this.#options ?? new Map()), ''].join('\n'),
      readsAll: true,
      maxCaptured: Infinity,
    });
    if (result.ok) return result.captured;
    const how = result.timedOut ? `not finished in ${timeoutMs} ms` : result.exit;
    const cause = summaryOf(result.captured);
    throw new CommandFailure(exitCodes.failed, `pgbackrest ${command}: ${how}: ${cause}`, hintsFor(cause));
  }
}
