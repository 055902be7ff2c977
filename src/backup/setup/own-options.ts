/**
 * The lines of pgBackRest's file that do not say where the repository or the server is: the defaults for speed, and
 * what the user has added. They stay whenever the file is written again. Pure.
 */
import { refused } from '../../terminal/exit-codes.js';

export interface Line {
  /** With its brackets. */
  readonly section: string;
  /** Null for a comment. */
  readonly name: string | null;
  readonly text: string;
}

export function linesIn(text: string): readonly Line[] {
  let section = '[global]';
  return text.split('\n').flatMap((raw) => {
    const line = raw.trim();
    if (line.startsWith('[')) section = line;
    if (line === '' || line.startsWith('[')) return [];
    return { section, name: /^(\w[\w-]*)\s*=/.exec(line)?.[1] ?? null, text: line };
  });
}

/** It names a repository, a server, or a program that reaches them. */
export const isPlaceOption = (name: string | null): boolean =>
  /^(repo\d*-(?!bundle|block|hardlink|symlink)|pg\d*-|db\d*-(?!timeout|include|exclude)|stanza|config|cmd)/.test(
    name ?? '',
  );

/**
 * Another host's file is written by its server's user. So only these pass, which name no path and no program.
 * archive-async is left out, because it needs its spool-path on this host.
 */
const portableLine =
  /^(compress-(type|level|level-network)|repo1-(bundle|block|hardlink|symlink)[a-z-]*|process-max|priority|start-fast|archive-(check|copy|timeout|missing-retry|(push|get)-queue-max)|log-level-[a-z]+|log-timestamp|buffer-size|(io|db|protocol)-timeout|delta|resume|checksum-page|expire-auto)\s*=\s*[\w.-]+$/;

export const isPortable = ({ section, text }: Line): boolean =>
  /^\[(global|main)(:[a-z-]+)?\]$/.test(section) && portableLine.test(text);

/** The first release 2.N of pgBackRest that can read what each option writes. */
export const firstReleaseWith = { 'repo1-bundle': 39, 'repo1-block': 46 } as const;
/** Its authors advise against block increments before 2.52.1. */
export const firstSoundBlocks = 53;
const maxProcesses = 8;

/** What pgBackRest's guide recommends for a new repository. A backup gets a quarter of the cores. */
export function recommendedLines(release: number, cores: number): readonly Line[] {
  return linesIn(
    [
      'start-fast=y',
      'compress-type=zst',
      ...(release >= firstReleaseWith['repo1-bundle'] ? ['repo1-bundle=y'] : []),
      ...(release >= firstSoundBlocks ? ['repo1-block=y'] : []),
      `process-max=${Math.min(maxProcesses, Math.ceil(cores / 4))}`,
    ].join('\n'),
  );
}

/** pgBackRest refuses an option that one section has twice. */
export function withFurther(lines: readonly Line[], further: readonly Line[]): readonly Line[] {
  const isNew = ({ section, name }: Line): boolean =>
    !lines.some((one) => one.section === section && one.name === name);
  return [...lines, ...further.filter(isNew)];
}

/** `fix` is another way out than a newer release. */
export function refuseUnsupported(
  options: ReadonlyMap<string, string>,
  release: number,
  ...fix: readonly string[]
): void {
  for (const [name, needed] of Object.entries(firstReleaseWith))
    if (options.get(name) === 'y' && release < needed)
      throw refused(
        `the repository uses ${name}=y, which pgBackRest 2.${release} on this host lacks; nothing was changed`,
        [
          `Install pgBackRest 2.${firstSoundBlocks} or newer, for example from the PostgreSQL project's package repository. All hosts should have the same release.`,
          ...fix,
        ],
      );
}

/** These take a list, with one line for each value. */
const listOption = /(-map|-tag|-option|include|exclude|annotation|tls-server-auth)$/;

/** Some commands of pgBackRest would not notice it, and archive-push would fail. */
export function refuseRepeated(path: string, text: string): void {
  const seen = new Set<string>();
  for (const { section, name } of linesIn(text)) {
    if (name === null || listOption.test(name)) continue;
    if (seen.has(section + name))
      throw refused(`${path} has ${name} twice in one section, so pgBackRest archives nothing with it`, [
        'Remove one of the two lines. Then run this command again.',
      ]);
    seen.add(section + name);
  }
}
