/** pg_hba.conf and pg_ident.conf together with the lists and the files that they include. */
import { readdirSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { isIncludedName, parseReferences, type Reference } from '../text/authentication-lines.js';
import { readUsersFile } from './files/user-rights.js';
import { textOfBytes } from './raw-text.js';

/** What a server finds at a path. */
export type PathContent =
  | { readonly kind: 'file'; readonly text: string }
  | { readonly kind: 'folder'; readonly names: readonly string[] }
  | { readonly kind: 'missing' };

/** By absolute path. */
export type PathContents = ReadonlyMap<string, PathContent>;

/** The absolute paths that the server reads next. */
export function namedBy(path: string, content: PathContent): readonly Reference[] {
  if (content.kind === 'missing') return [];
  return content.kind === 'folder'
    ? content.names.map((name) => ({ path: join(path, name), isFolder: false }))
    : parseReferences(content.text).map((one) => ({ ...one, path: resolve(dirname(path), one.path) }));
}

/** What cannot be read counts as missing. */
export function contentHere({ path, isFolder }: Reference): PathContent {
  try {
    if (isFolder) return { kind: 'folder', names: readdirSync(path).filter(isIncludedName).sort() };
    return statSync(path).isFile()
      ? { kind: 'file', text: textOfBytes(readUsersFile(path)) }
      : { kind: 'missing' };
  } catch {
    return { kind: 'missing' };
  }
}

/** `first` and all that it names on this host, at any depth. */
export function authenticationFilesHere(first: Reference): PathContents {
  const found = new Map<string, PathContent>();
  const waiting = [first];
  for (const next of waiting) {
    if (found.has(next.path)) continue;
    const content = contentHere(next);
    found.set(next.path, content);
    waiting.push(...namedBy(next.path, content));
  }
  return found;
}
