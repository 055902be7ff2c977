/** pg_hosts.conf, by which a server with ssl_sni chooses its certificate for the host name of a connection. */

import { dirname, resolve } from 'node:path';
import {
  parseFields,
  splitLogicalLines,
  type Token,
  withoutContinuations,
} from '../text/authentication-lines.js';
import { authenticationFilesHere, namedBy, type PathContents } from './authentication-files.js';
import { findDataDirectory } from './data-directory.js';

export interface HostEntry {
  readonly names: readonly Token[];
  /** The certificate, the key, and perhaps the roots for clients. A relative path begins at the data directory. */
  readonly files: readonly string[];
  /** The passphrase command, and whether it runs at a reload. */
  readonly rest: readonly string[];
}

/** `setting` is the value of hosts_file. */
export const hostsFileOf = (configFile: string, setting: string | undefined): string =>
  resolve(dirname(configFile), setting || 'pg_hosts.conf');

/** The entries of `path` and of the files that it includes, in the order in which the server reads them. */
export function hostEntriesIn(
  contents: PathContents,
  path: string,
  including: readonly string[] = [],
): readonly HostEntry[] {
  const content = contents.get(path);
  if (content === undefined || content.kind === 'missing' || including.includes(path)) return [];
  const entriesOf = (next: { readonly path: string }): readonly HostEntry[] =>
    hostEntriesIn(contents, next.path, [...including, path]);
  if (content.kind === 'folder') return namedBy(path, content).flatMap(entriesOf);
  return splitLogicalLines(content.text).flatMap((text) => {
    const included = namedBy(path, { kind: 'file', text });
    if (included.length > 0) return included.flatMap(entriesOf);
    const [names, ...others] = parseFields(withoutContinuations(text));
    const words = others.map((field) => field.map((token) => token.text).join(','));
    return names === undefined ? [] : [{ names, files: words.slice(0, 3), rest: words.slice(3) }];
  });
}

/** The entries for the server of this data directory. `setting` is its value of hosts_file. */
export function hostEntriesHere(dataDirectory: string, setting: string | undefined): readonly HostEntry[] {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null) return [];
  const path = hostsFileOf(directory.configFile, setting);
  return hostEntriesIn(authenticationFilesHere({ path, isFolder: false }), path);
}

const quoted = (text: string): string => `"${text.replaceAll('"', '""')}"`;

/** One file with these entries. `pathFor` gives the path of each certificate and key. */
export function hostsText(entries: readonly HostEntry[], pathFor: (path: string) => string): string {
  const formatLine = ({ names, files, rest }: HostEntry): string =>
    [
      names.map(({ text, isQuoted }) => (isQuoted ? quoted(text) : text)).join(','),
      ...[...files.map((path) => (path === '' ? '' : pathFor(path))), ...rest].map(quoted),
    ].join(' ');
  return entries.map((entry) => `${formatLine(entry)}\n`).join('');
}

/** The entry for a connection that sends this host name, or none. The server refuses one without an entry. */
export function entryFor(entries: readonly HostEntry[], host: string | undefined): HostEntry | undefined {
  const named = (name: string): HostEntry | undefined =>
    entries.find(({ names }) => names.some(({ text }) => text.toLowerCase() === name));
  return named(host?.toLowerCase() ?? '/no_sni/') ?? named('*');
}
