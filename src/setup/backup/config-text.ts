/** The text of pgBackRest's file: what it says, who has written it, and what `backup setup` writes. Pure. */

export const stanza = 'main';

/** What the file says about one host. */
export interface Place {
  readonly repository: string;
  readonly dataDirectory: string;
  /** Null for the defaults of libpq. */
  readonly port: string | null;
  readonly socketFolder: string | null;
}

export interface Content extends Place {
  /** Whole lines. Without any, nothing expires. */
  readonly retention: readonly string[];
  /** The file is older than its node, so the other nodes could not be asked for their retention. */
  readonly isProvisional: boolean;
}

/** `unused`: missing, or as the package has installed it. `ours`: also the file that earlier guides showed. */
export type Origin = 'unused' | 'ours' | 'edited';

export const defaultRetention = ['repo1-retention-full-type=time', 'repo1-retention-full=14'] as const;

const head = '# Written by pgkeeper backup setup. It keeps the retention, and a file with other edits.';
const provisionalMark = '# This host was no node yet, so the next run may replace the retention.';

/** The lines of Debian's file, and those of the RPMs'. */
const packageLine =
  /^(|\[global\]|repo1?-path=\/var\/lib\/pgbackrest|#repo1-retention-full=2|#repo1-cipher-pass=\.\.\.|#repo1-cipher-type=aes-256-cbc|#\[main\]|#(pg1|db)-path=\/var\/lib\/(postgresql|pgsql)\/\S+)$/;

export function formatConfig(content: Content): string {
  const { repository, retention, dataDirectory, port, socketFolder } = content;
  return [
    head,
    ...(content.isProvisional ? [provisionalMark] : []),
    '[global]',
    `repo1-path=${repository}`,
    ...retention,
    'start-fast=y',
    '',
    `[${stanza}]`,
    `pg1-path=${dataDirectory}`,
    ...(port === null ? [] : [`pg1-port=${port}`]),
    ...(socketFolder === null ? [] : [`pg1-socket-path=${socketFolder}`]),
    '',
  ].join('\n');
}

/** The options of the stanza, which override those of [global]. */
export function optionsOf(text: string): ReadonlyMap<string, string> {
  const sections = new Map<string, [string, string][]>([
    ['[global]', []],
    [`[${stanza}]`, []],
  ]);
  let section = '';
  for (const line of text.split('\n').map((one) => one.trim())) {
    if (line.startsWith('[')) section = line;
    const [, name, value = ''] = /^(\w[\w-]*)\s*=\s*(.*)$/.exec(line) ?? [];
    if (name !== undefined) sections.get(section)?.push([name, value]);
  }
  return new Map([...sections.values()].flat());
}

/** A retention may come from the repository or from another host, so nothing else passes. */
export function retentionIn(lines: readonly string[]): readonly string[] {
  return lines.filter((line) => /^repo1-retention-[a-z-]+=\w+$/.test(line));
}

export function parseConfig(text: string): Content {
  const options = optionsOf(text);
  const pathOf = (name: string): string => (options.get(name) ?? '').replace(/(?<=.)\/$/, '');
  const isFolder = !options.has('repo1-host') && /^(posix|cifs)$/.test(options.get('repo1-type') ?? 'posix');
  return {
    repository: isFolder ? pathOf('repo1-path') : '',
    dataDirectory: pathOf('pg1-path'),
    port: options.get('pg1-port') ?? null,
    socketFolder: options.get('pg1-socket-path') ?? null,
    retention: retentionIn([...options].map(([name, value]) => `${name}=${value}`)),
    isProvisional: text.split('\n').includes(provisionalMark),
  };
}

/** `text` is null for a missing file. */
export function originOf(text: string | null): Origin {
  if (text === null || text.split('\n').every((line) => packageLine.test(line))) return 'unused';
  const written = formatConfig(parseConfig(text));
  return text === written || `${head}\n${text}` === written ? 'ours' : 'edited';
}

/** With this file, the server in that directory archives into that repository. */
export function leadsTo(text: string | null, repository: string, dataDirectory: string): boolean {
  const content = parseConfig(text ?? '');
  return content.repository === repository && content.dataDirectory === dataDirectory;
}
