/** The text of pgBackRest's file: what it says, who has written it, and what `backup setup` writes. Pure. */
import { isPlaceOption, type Line, linesIn } from './own-options.js';

export const stanza = 'main';

export const passphraseOption = 'repo1-cipher-pass';

/** pgBackRest's options, by name. */
export type Options = ReadonlyMap<string, string>;

/** What the file says about one host. */
export interface Place {
  /** An absolute path, or else a result of `repositoryOf`. */
  readonly repository: string;
  readonly dataDirectory: string;
  /** Null for the defaults of libpq. */
  readonly port: string | null;
  readonly socketFolder: string | null;
}

export interface Content extends Place {
  /** The options of a repository on S3, with its secrets and without the retention. Otherwise empty. */
  readonly storage: Options;
  /** Whole lines. Without any, nothing expires. */
  readonly retention: readonly string[];
  /** The other options, and the user's comments. */
  readonly own: readonly Line[];
  /** The file is older than its node, so the other nodes could not be asked for their retention. */
  readonly isProvisional: boolean;
}

/** `unused`: missing, or as the package has installed it. `ours`: also with further options, and the file that earlier guides showed. */
export type Origin = 'unused' | 'ours' | 'edited';

export const defaultRetention = ['repo1-retention-full-type=time', 'repo1-retention-full=14'] as const;

/** What follows it differs between releases. */
const mark = '# Written by pgkeeper backup setup.';
const head = `${mark} You may change these options, and add others.`;
const ourSections = ['[global]', `[${stanza}]`];
const provisionalMark = '# This host was no node yet, so the next run may replace the retention.';

/** The lines of Debian's file, and those of the RPMs'. */
const packageLine =
  /^(|\[global\]|repo1?-path=\/var\/lib\/pgbackrest|#repo1-retention-full=2|#repo1-cipher-pass=\.\.\.|#repo1-cipher-type=aes-256-cbc|#\[main\]|#(pg1|db)-path=\/var\/lib\/(postgresql|pgsql)\/\S+)$/;

export function formatConfig(content: Content): string {
  const { repository, storage, retention, own, dataDirectory, port, socketFolder } = content;
  const ownIn = (section: string): readonly string[] =>
    own.flatMap((line) => (line.section === section ? line.text : []));
  const others = new Set(own.map(({ section }) => section).filter((one) => !ourSections.includes(one)));
  return [
    head,
    ...(content.isProvisional ? [provisionalMark] : []),
    '[global]',
    ...(storage.size === 0 ? [`repo1-path=${repository}`] : linesOf(storage).toSorted()),
    ...retention,
    ...ownIn('[global]'),
    '',
    `[${stanza}]`,
    `pg1-path=${dataDirectory}`,
    ...(port === null ? [] : [`pg1-port=${port}`]),
    ...(socketFolder === null ? [] : [`pg1-socket-path=${socketFolder}`]),
    ...ownIn(`[${stanza}]`),
    ...[...others].flatMap((section) => ['', section, ...ownIn(section)]),
    '',
  ].join('\n');
}

export const linesOf = (options: Options): readonly string[] => [...options].map((pair) => pair.join('='));

/** The options of the stanza, which override those of [global]. */
export function optionsOf(text: string): Options {
  const lines = linesIn(text);
  return new Map(
    ourSections.flatMap((section) =>
      lines.flatMap(({ name, ...line }) =>
        name === null || line.section !== section ? [] : [[name, line.text.replace(/^.*?=\s*/, '')] as const],
      ),
    ),
  );
}

/** A retention may come from the repository or from another host, so nothing else passes. */
export function retentionIn(lines: readonly string[]): readonly string[] {
  return lines.filter((line) => /^repo1-retention-[a-z-]+=\w+$/.test(line));
}

export const retentionRecord = (retention: readonly string[]): string =>
  ['# Written by pgkeeper backup setup, for a host that has no node to ask.', ...retention, ''].join('\n');

const withoutLastSlash = (path = ''): string => path.replace(/(?<=.)\/$/, '');

/** The option that names the place of each type of storage. */
const placeOptions: Readonly<Record<string, string>> = {
  s3: 'repo1-s3-bucket',
  gcs: 'repo1-gcs-bucket',
  azure: 'repo1-azure-container',
  sftp: 'repo1-sftp-host',
};

export const repositoryHostPrefix = 'pgbackrest://';

/** The first repository: a folder's path, a URL such as s3://BUCKET/PATH, or '' if the options name none. */
export function repositoryOf(options: Options): string {
  const [type = 'posix', host] = [options.get('repo1-type'), options.get('repo1-host')];
  const path = withoutLastSlash(options.get('repo1-path'));
  if (host !== undefined) return `${repositoryHostPrefix}${host}`;
  if (/^(posix|cifs)$/.test(type)) return path;
  return `${type}://${options.get(placeOptions[type] ?? '') ?? ''}${path || '/var/lib/pgbackrest'}`;
}

export function parseConfig(text: string): Content {
  const options = optionsOf(text);
  const repository = repositoryOf(options);
  const isOfStorage = ([name]: readonly [string, string]): boolean =>
    isPlaceOption(name) && /^repo1-(?!retention-)/.test(name);
  return {
    repository,
    storage: new Map(repository.startsWith('s3:') ? [...options].filter(isOfStorage) : []),
    dataDirectory: withoutLastSlash(options.get('pg1-path')),
    port: options.get('pg1-port') ?? null,
    socketFolder: options.get('pg1-socket-path') ?? null,
    retention: retentionIn(linesOf(options)),
    own: linesIn(text).filter(
      (line) => !isPlaceOption(line.name) && !line.text.startsWith(mark) && line.text !== provisionalMark,
    ),
    isProvisional: text.split('\n').includes(provisionalMark),
  };
}

/** `text` is null for a missing file. */
export function originOf(text: string | null): Origin {
  if (text === null || text.split('\n').every((line) => packageLine.test(line))) return 'unused';
  const content = parseConfig(text);
  const written = formatConfig(content);
  if (!linesIn(text).some((line) => line.text.startsWith(mark))) {
    const isOfGuide =
      content.storage.size === 0 && content.own.length === 1 && `${head}\n${text}` === written;
    return isOfGuide && content.own[0]?.text === 'start-fast=y' ? 'ours' : 'edited';
  }
  const options = optionsOf(written);
  const places = linesIn(text).filter(({ name }) => isPlaceOption(name));
  const isKept = ({ section, name }: Line): boolean =>
    ourSections.includes(section) &&
    options.has(name ?? '') &&
    places.filter((one) => one.name === name).length === 1;
  return places.every(isKept) ? 'ours' : 'edited';
}

/** With this file, the server in that directory archives into that repository. */
export function leadsTo(text: string | null, repository: string, dataDirectory: string): boolean {
  const content = parseConfig(text ?? '');
  return content.repository === repository && content.dataDirectory === dataDirectory;
}
