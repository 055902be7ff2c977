/** The pgBackRest repository of a node's archive_command: its catalogue of backups, and its WAL files. */
import { type Lsn, parseLsn } from '../../core/formats/lsn.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { oneLine } from '../../text/one-line.js';
import { shellWord } from '../../text/shell-word.js';
import { causeOf, summaryOf } from '../backup-output.js';
import type { History } from '../copy/timelines.js';
import { type CommandOptions, describeFailure } from '../run-command.js';
import { runArchiveCommand } from './archive-command.js';

export interface StoredBackup {
  readonly label: string;
  readonly type: 'full' | 'diff' | 'incr';
  /** The number of its repository. */
  readonly repo: number;
  /** The folder of its WAL in that repository. */
  readonly archive: string;
  readonly firstSegment: string;
  readonly lastSegment: string;
  readonly systemIdentifier: string;
  /** The stanza has been upgraded to another major version since. */
  readonly isSuperseded: boolean;
  readonly timeline: number;
  readonly endLsn: Lsn;
  /** pgBackRest keeps whole seconds. */
  readonly endedAt: number;
  readonly bytes: number;
  readonly hasDamagedPages: boolean;
}

interface InDatabase {
  readonly database: { readonly id: number; readonly 'repo-key': number };
}

/** One entry of `pgbackrest info`. */
interface Stanza {
  readonly name: string;
  readonly status: Status;
  readonly repo?: readonly { readonly status: Status }[];
  readonly db: readonly (InDatabase['database'] & { readonly 'system-id': string })[];
  readonly archive: readonly (InDatabase & { readonly id: string })[];
  readonly backup: readonly (InDatabase & {
    readonly label: string;
    readonly type: StoredBackup['type'];
    readonly error?: boolean;
    readonly archive: { readonly start: string | null; readonly stop: string | null };
    readonly lsn?: { readonly stop: string };
    readonly timestamp: { readonly stop: number };
    readonly info: { readonly size: number };
  })[];
}

interface Status {
  readonly code: number;
  readonly message: string;
}

/** The status of a repository that was read, and has backups or none. */
export const readableCodes = [0, 2];
/** The stanza has no folder, or no files. */
export const noStanzaCodes = [1, 3];
const timeoutMs = 300_000;

export class NoStanza extends Error {}

export class Repository {
  readonly #call: string;
  readonly #dataDirectory: string;
  readonly #options: Pick<CommandOptions, 'environment' | 'signal'>;

  /** `call` is a result of `pgBackRestCallOf`. */
  constructor(call: string, dataDirectory: string, options: Pick<CommandOptions, 'environment' | 'signal'>) {
    this.#call = call;
    this.#dataDirectory = dataDirectory;
    this.#options = options;
  }

  /** The backups of that cluster, or with null of all clusters, oldest first. Throws if no repository can be read. */
  async backups(
    systemIdentifier: string | null,
    onlyRepo: number | null = null,
  ): Promise<readonly StoredBackup[]> {
    return parseCatalogue(await this.info(onlyRepo === null ? '' : `--repo=${onlyRepo}`), systemIdentifier);
  }

  /** The JSON of `info`, without the lists of earlier backups. Those grow with the square of the backups in a set. */
  async info(options = ''): Promise<string> {
    let [kept, rest] = ['', ''];
    await this.run(`--output=json ${options}`, 'info', '', (text) => {
      const next = (rest + text).replace(/"reference":\[[^\]]*\]/g, '"reference":null');
      const end = next.lastIndexOf('}') + 1;
      [kept, rest] = [kept + next.slice(0, end), next.slice(end)];
    });
    return kept + rest;
  }

  /** When each WAL file was archived, by its name. `folder` is the first 16 digits of segments, or '' for history files. */
  async walFiles({ repo, archive }: StoredBackup, folder?: string): Promise<ReadonlyMap<string, number>> {
    const entries = await this.list(repo, folder ? `${archive}/${folder}` : archive, folder === undefined);
    return new Map(
      [...entries].flatMap(([file, archivedAt]) => {
        const name = /(?:^|\/)([0-9A-F]{24}(?=-[0-9a-f]{40}(?:\.\w+)?$)|[0-9A-F]{8}\.history$)/.exec(
          file,
        )?.[1];
        return name === undefined ? [] : [[name, archivedAt]];
      }),
    );
  }

  /** When each entry of a folder was written, by its name. That time is 0 for a folder. */
  async list(repo: number, path: string, recurses = false): Promise<ReadonlyMap<string, number>> {
    const options = `--repo=${repo} --output=json${recurses ? ' --recurse' : ''}`;
    const output = await this.run(options, 'repo-ls', shellWord(path));
    const entries = Object.entries(parseJson<Record<string, { readonly time?: number }>>(output));
    return new Map(entries.map(([name, { time = 0 }]) => [name, time * 1000]));
  }

  /**
   * pgBackRest never overwrites a file of the archive. Its asynchronous mode would take only files that the server has
   * marked as ready.
   */
  async push(path: string): Promise<void> {
    await this.run('--no-archive-async', 'archive-push', shellWord(path).replaceAll('%', '%%'));
  }

  /** Runs a command of pgBackRest as the owner of the data, and returns its output. `onOutput` gets that instead. */
  async run(
    options: string,
    command: string,
    argument = '',
    onOutput?: (text: string) => void,
  ): Promise<string> {
    const reading = onOutput === undefined ? { maxCaptured: Infinity } : { onOutput };
    const result = await runArchiveCommand(
      this.#dataDirectory,
      `${this.#call} ${options} ${command} ${argument}`,
      { name: '', path: '' },
      { ...this.#options, ...reading, timeoutMs, readsAll: true },
    );
    if (result.ok) return result.captured;
    const output = summaryOf(result.captured || result.output);
    throw new Error(
      maskedMessageOf(describeFailure(`pgbackrest ${command}`, { ...result, output }, timeoutMs)),
    );
  }
}

/** An error about an encrypted file quotes its raw bytes, and pgBackRest does not escape them. */
export function parseJson<T>(output: string): T {
  const json = /^[[{].*[\]}]$/m.exec(output.replace(/(?![\r\n])[\p{Cc}\u2028\u2029]/gu, '\ufffd'))?.[0];
  if (json === undefined) throw new Error(`pgBackRest has printed no JSON: ${oneLine(output).slice(0, 300)}`);
  // A system identifier has more digits than a number can hold.
  return JSON.parse(json.replace(/("system-id":)(\d+)/g, '$1"$2"')) as T;
}

function whyUnreadable(stanza: string, cause: string): string {
  if (/failed with 40[13]/.test(cause))
    return `the backup repository refuses this host's key (${cause}). To give a new key: pgkeeper backup setup --secrets-file FILE`;
  if (/HTTP request|unable to (connect|get address|verify)|timeout after|cannot be decrypted/.test(cause))
    return `the backup repository cannot be read (${cause})`;
  return `the backup repository does not show the stanza ${stanza} (${cause}). Is it mounted, and readable?`;
}

/** `info` exits with 0 also if it cannot read the repository, so its output decides. */
export function parseCatalogue(output: string, systemIdentifier: string | null): readonly StoredBackup[] {
  const [stanza] = parseJson<readonly Stanza[]>(output);
  if (stanza === undefined) throw new Error('the backup repository has no stanza. Is it mounted?');
  const statuses = (stanza.repo ?? [stanza]).map(({ status }) => status);
  if (!statuses.some(({ code }) => readableCodes.includes(code))) {
    const why = whyUnreadable(stanza.name, oneLine(causeOf(statuses[0]?.message ?? '')));
    throw statuses.every(({ code }) => noStanzaCodes.includes(code)) ? new NoStanza(why) : new Error(why);
  }
  return stanza.backup.flatMap(({ database, archive: { start, stop }, lsn, ...backup }) => {
    const isSame = (one: InDatabase['database']): boolean =>
      one.id === database.id && one['repo-key'] === database['repo-key'];
    const archive = stanza.archive.find((one) => isSame(one.database));
    const ofCluster = stanza.db.find(isSame)?.['system-id'] ?? '';
    if (ofCluster !== (systemIdentifier ?? ofCluster) || start === null) return [];
    return {
      label: backup.label,
      type: backup.type,
      repo: database['repo-key'],
      archive: `archive/${stanza.name}/${archive?.id}`,
      firstSegment: start,
      lastSegment: stop ?? start,
      systemIdentifier: ofCluster,
      isSuperseded: stanza.db.some((one) => one['repo-key'] === database['repo-key'] && one.id > database.id),
      timeline: Number.parseInt(start.slice(0, 8), 16),
      endLsn: parseLsn(lsn?.stop ?? '0/0'),
      endedAt: backup.timestamp.stop * 1000,
      bytes: backup.info.size,
      hasDamagedPages: backup.error === true,
    };
  });
}

/** False for a backup that a former master finished after the cluster had left its timeline. */
export function isInHistory({ timeline, endLsn }: StoredBackup, history: History): boolean {
  return (
    timeline === history.timeline ||
    history.past.some((one) => one.timeline === timeline && endLsn <= one.end)
  );
}
