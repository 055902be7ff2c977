/** `pgkeeper join`: where the master's pg_hba.conf, pg_ident.conf and the files that they name go on this host. */
import { basename, dirname, join, relative, resolve } from 'node:path';
import { backupEnding, withoutBlock } from '../../host/machine/marked-block.js';
import {
  authenticationFilesHere,
  contentHere,
  type PathContent,
  type PathContents,
} from '../../process/authentication-files.js';
import { parseRuleLines } from '../../settings/hba/rules.js';
import { maskRules } from '../../settings/hba/secrets.js';
import { withoutSharedBlock } from '../../settings/hba/shared-block.js';
import { type Reference, splitLogicalLines, withReferences } from '../../text/authentication-lines.js';
import { pathWithin } from './files.js';

export interface RuleFiles {
  readonly hba_file: string;
  readonly ident_file: string;
}

export interface FilePlan {
  /** By path on this host. A file comes after those that it names. */
  readonly contents: PathContents;
  readonly notes: readonly string[];
  /** The lines of this host's pg_hba.conf that go. */
  readonly lostLines?: readonly string[];
}

/** Holds the files that lie outside the folder of the master's pg_hba.conf or pg_ident.conf. */
const outsideFolder = 'pgkeeper.included';

/**
 * A file below the folder of pg_hba.conf keeps its relative place. Any other is used where this host has the
 * same, and else copied below that folder. So the master never chooses a path outside it.
 */
export function placeRules(
  master: PathContents,
  there: RuleFiles,
  here: RuleFiles,
  isUsable: (path: string) => boolean,
): FilePlan {
  const contents = new Map<string, PathContent>();
  const begun = new Set<string>();
  const notes = new Set<string>();
  const isSameHere = (reference: Reference, target: string): boolean =>
    [...authenticationFilesHere(reference)].every(
      ([path, content]) =>
        (content.kind === 'missing' || isUsable(path)) &&
        JSON.stringify(content) ===
          JSON.stringify(master.get(resolve(target, relative(reference.path, path)))),
    );
  for (const name of ['ident_file', 'hba_file'] as const) {
    const [top, ownTop] = [dirname(there[name]), dirname(here[name])];
    const pathFor = (from: string, to: string, { path, isFolder }: Reference): string => {
      const [target, asWritten] = [resolve(dirname(from), path), resolve(dirname(to), path)];
      const inner = pathWithin(top, target);
      if (inner === null && isSameHere({ path: asWritten, isFolder }, target)) return path;
      const usual = inner === null ? null : join(ownTop, inner);
      const isFree = usual !== null && usual !== here.hba_file && usual !== here.ident_file;
      const place = isFree ? usual : join(ownTop, outsideFolder, target);
      if (!isFree && master.get(target)?.kind !== 'missing')
        notes.add(`${target} of the master is copied to ${place}; make later changes there`);
      put(target, place);
      return place === asWritten ? path : relative(dirname(to), place);
    };
    const put = (from: string, to: string): void => {
      const content = master.get(from);
      if (content === undefined || begun.has(to)) return;
      begun.add(to);
      if (content.kind === 'folder') for (const one of content.names) put(join(from, one), join(to, one));
      contents.set(
        to,
        content.kind === 'file'
          ? { kind: 'file', text: withReferences(content.text, (reference) => pathFor(from, to, reference)) }
          : content,
      );
    };
    put(there[name], here[name]);
  }
  return { contents, notes: [...notes] };
}

const keysOf = (text: string): readonly string[] =>
  parseRuleLines(text).map(({ fields }) => JSON.stringify(fields));

/**
 * Deals with the lines that only this host's pg_hba.conf has. They go, because they could admit a client that
 * the master refuses. Those for `keptRole` alone stay at the end: the master may reach a standby only by them.
 */
export function withOwnLines({ contents, notes }: FilePlan, path: string, keptRole: string | null): FilePlan {
  const [own, taken] = [contentHere({ path, isFolder: false }), contents.get(path)];
  if (own.kind !== 'file' || taken?.kind !== 'file') return { contents, notes };
  const known = new Set(keysOf(taken.text));
  const lines = splitLogicalLines(withoutBlock(withoutSharedBlock(own.text), () => false)).filter((line) =>
    keysOf(line).some((key) => !known.has(key)),
  );
  const kept = lines.filter((line) =>
    parseRuleLines(line)[0]?.fields[2]?.every(({ text }) => text === keptRole),
  );
  const text =
    kept.length === 0
      ? taken.text
      : `${taken.text}\n\n# The lines that this server had for the workers.\n${kept.map((line) => `${line.trimEnd()}\n`).join('')}`;
  const gone = lines.length - kept.length;
  const note = `the master's rules replace those of ${path}, and lack ${gone} of its lines. The file is kept as *${backupEnding}; give rules that are still needed to all nodes with pgkeeper hba`;
  return {
    contents: new Map([...contents, [path, { kind: 'file', text }]]),
    lostLines: lines.filter((line) => !kept.includes(line)),
    notes: gone === 0 ? notes : [...notes, note],
  };
}

const linesOf = (content: PathContent): readonly string[] =>
  content.kind === 'file' ? splitLogicalLines(content.text) : [];

/** The lines of `own` that no file of `taken` has, each after the name of its file. */
export function missingLines(own: PathContents, taken: Iterable<PathContent>): readonly string[] {
  const known = new Set([...taken].flatMap(linesOf).flatMap(keysOf));
  return [...own].flatMap(([path, content]) =>
    linesOf(content)
      .filter((line) => keysOf(line).some((key) => !known.has(key)))
      .map((line) => `${basename(path)}: ${maskRules(line).trim().replace(/\s+/g, ' ')}`),
  );
}

/**
 * Names what this host loses in the other replaced files: pg_ident.conf, lists of names and included files.
 * That needs no consent, because scripts of earlier releases give none.
 */
export function withLostEntries({ contents, notes, lostLines = [] }: FilePlan, hbaFile: string): FilePlan {
  const lost = [...contents]
    .filter(([path]) => path !== hbaFile)
    .flatMap(([path, taken]) =>
      missingLines(new Map([[path, contentHere({ path, isFolder: false })]]), [taken]),
    );
  const note = `the master's files replace this host's, and lack these lines: ${lost.join('; ')}. Add those that are still needed on every node`;
  return {
    contents,
    lostLines,
    notes: lost.length === 0 ? notes : [...notes, note],
  };
}
