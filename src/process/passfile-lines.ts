/**
 * Edits the text of the workers' password file. It has a default line for all servers. During a change, a block
 * before it has lines for single servers. Pure.
 */
import { defaultSocketFolders, type Target } from '../postgres/client/node-address.js';
import { matchLine, passwordInLines } from '../postgres/client/passfile.js';

const [begin, end] = ['# BEGIN pgkeeper password', '# END pgkeeper password'];
const blockPattern = new RegExp(`^${begin}\n[^]*?${end}\n`, 'gm');

const escaped = (text: string): string => text.replace(/[\\:]/g, '\\$&');
const linesOf = (text: string): readonly string[] => text.split(/\r*\n/).filter((line) => line !== '');
const textOf = (lines: readonly string[]): string => `${lines.join('\n')}\n`;

export function splitServerLines(text: string): { readonly block: string; readonly rest: string } {
  return { block: text.match(blockPattern)?.[0] ?? '', rest: text.replace(blockPattern, '') };
}

function editServerLines(text: string, edit: (lines: readonly string[]) => readonly string[]): string {
  const { block, rest } = splitServerLines(text);
  const lines = edit(linesOf(block).slice(1, -1));
  return lines.length === 0 ? rest : textOf([begin, ...lines, end]) + rest;
}

export function withServerLine(text: string, { calledHost, port, user }: Target, password: string): string {
  // libpq calls its default socket directory localhost.
  const hosts = defaultSocketFolders.includes(calledHost) ? [calledHost, 'localhost'] : [calledHost];
  const starts = hosts.map((host) => `${escaped(host)}:${port}:*:${escaped(user)}:`);
  return editServerLines(text, (lines) =>
    [
      ...starts.map((start) => start + escaped(password)),
      ...lines.filter((line) => !starts.some((start) => line.startsWith(start))),
    ].sort(),
  );
}

/** Gives `password` to every server but `servers`, which keep theirs. */
export function withPasswordForOthers(
  text: string,
  servers: readonly Target[],
  user: string,
  password: string,
): string {
  // Another worker of this host may share the file, and has a line for its local login.
  const localPort = (line: string): number =>
    Number(/^(?:[/@][^:]*|localhost|127\.0\.0\.1|\\:\\:1):(\d+):/.exec(line)?.[1]);
  let edited = editServerLines(text, (lines) =>
    lines.filter((line) => servers.some(({ port }) => port === localPort(line))),
  );
  for (const server of servers)
    edited = withServerLine(edited, server, passwordInLines(linesOf(text), server) ?? password);
  return withDefaultLine(edited, user, password);
}

/** Removes the block, and corrects each of the operator's lines that would give a server another password. */
export function withOnePassword(
  text: string,
  servers: readonly Target[],
  user: string,
  password: string,
): string {
  const lines = [...linesOf(withDefaultLine(splitServerLines(text).rest, user, password))];
  // A WAL receiver looks its password up under this database name.
  for (const target of servers.flatMap((one) => [one, { ...one, database: 'replication' }])) {
    if (passwordInLines(lines, target) === password) continue;
    const position = lines.findIndex((line) => matchLine(line, target) !== null);
    const [host, port, database, role] = matchLine(lines[position] ?? '', target) ?? [];
    // Other roles still need a line for all roles.
    lines.splice(
      position,
      role === '*' ? 0 : 1,
      [host, port, database, escaped(user), escaped(password)].join(':'),
    );
  }
  return textOf(lines);
}

function withDefaultLine(text: string, user: string, password: string): string {
  const { block, rest } = splitServerLines(text);
  const [start, lines] = [`*:*:*:${escaped(user)}:`, linesOf(rest)];
  // Earlier lines stay in front, because the first match counts.
  const position = Math.max(
    0,
    lines.findIndex((line) => line.startsWith(start)),
  );
  const others = lines.filter((line) => !line.startsWith(start));
  return block + textOf(others.toSpliced(position, 0, start + escaped(password)));
}
