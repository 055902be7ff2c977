/** Corrects the addresses in the lines that pgkeeper wrote on this host, and finds the others. */
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { dirname, join, resolve } from 'node:path';
import { keywordOf } from '../../core/formats/conninfo.js';
import { defaultNetwork, isInNetwork, isOwnAddress } from '../../host/machine/address.js';
import { editFile, fileText, findBlock, withBlock } from '../../host/machine/marked-block.js';
import { inHome } from '../../postgres/client/service-file.js';
import { authenticationFilesHere } from '../../process/authentication-files.js';
import { settingLine } from '../../process/configuration-change.js';
import { lastValue, parseLine } from '../../process/configuration-file.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { refused } from '../../terminal/exit-codes.js';
import { parseList } from '../../text/setting-values.js';

/** A correction that was planned, and is made only when all checks have passed. */
export interface Edit {
  readonly text: string;
  readonly make: () => void;
}

/** A name that cannot be resolved has none. */
export async function resolveAddresses(hosts: readonly string[]): Promise<readonly string[]> {
  const found = await Promise.all(hosts.map((host) => lookup(host, { all: true }).catch(() => [])));
  return [...new Set(found.flat().map(({ address }) => address))];
}

/**
 * Lets the server listen at the hosts `wanted`. One of the hosts `former` stays while this host still has it,
 * because the master needs it for this node's vote. Throws if the line is the operator's.
 */
export async function listenEdits(
  { contents, configFile }: DataDirectory,
  wanted: readonly string[],
  former: readonly string[],
): Promise<readonly Edit[]> {
  const entry = contents.entries.findLast(({ name }) => name === 'listen_addresses');
  // Without a line, the server's command line gives the value.
  if (entry === undefined) return [];
  const present = parseList(entry.value);
  if (present.some((one) => ['*', '0.0.0.0', '::'].includes(one))) return [];
  const heard = await resolveAddresses(present);
  const missing: string[] = [];
  for (const host of wanted) {
    if ((await resolveAddresses([host])).some((one) => heard.includes(one))) continue;
    if (!(await isOwnAddress(host)))
      throw refused(`${host} is not an address of this host`, ['"ip address" lists the addresses.']);
    missing.push(host);
  }
  if (missing.length === 0) return [];
  const kept: string[] = [];
  for (const host of present)
    if (wanted.includes(host) || !former.includes(host) || (await isOwnAddress(host))) kept.push(host);
  const value = [...kept, ...missing].join(',');
  const isIt = (line: string): boolean =>
    parseLine(line)?.name === entry.name && parseLine(line)?.value === entry.value;
  const block = findBlock(fileText(configFile));
  if (entry.path !== configFile || !block?.some(isIt))
    throw refused(`the server would not listen at ${missing.join(', ')}`, [
      `In ${entry.path}, line ${entry.line}, write: ${settingLine(entry.name, value)}`,
      'Then run this again.',
    ]);
  const lines = block.map((line) => (isIt(line) ? settingLine(entry.name, value) : line));
  const make = (): void => editFile(configFile, (text) => withBlock(text, lines, 'bottom'));
  return [{ text: `set listen_addresses to '${value}' in ${configFile}`, make }];
}

function hbaFileOf({ contents, configFile }: DataDirectory): string {
  return resolve(dirname(configFile), lastValue(contents.entries, 'hba_file') ?? 'pg_hba.conf');
}

const rulePattern = /^(host\w* \S+ \S+ )(\S+\/\d+)( .*)$/;

/** The network of this host's interface, if it has `address`. Otherwise that address alone. */
function networkFor(address: string, own: readonly string[]): string {
  const networks = own.flatMap((one) => {
    try {
      return [defaultNetwork(one)];
    } catch {
      return [];
    }
  });
  return networks.find((one) => isInNetwork(address, one)) ?? `${address}/${isIP(address) === 6 ? 128 : 32}`;
}

/** Repeats the rules in pgkeeper's block for the `given` networks, and for the `addresses` that none covers. */
export function hbaEdits(
  directory: DataDirectory,
  addresses: readonly string[],
  own: readonly string[],
  given: readonly string[],
): readonly Edit[] {
  const path = hbaFileOf(directory);
  const block = findBlock(fileText(path)) ?? [];
  const rules = block.filter((line) => rulePattern.test(line));
  const allowed = rules.map((line) => line.replace(rulePattern, '$2'));
  const uncovered = addresses.filter(
    (one) => ![...allowed, ...given].some((network) => isInNetwork(one, network)),
  );
  const networks = [...new Set([...given, ...uncovered.map((one) => networkFor(one, own))])].filter(
    (network) => !allowed.includes(network),
  );
  if (rules.length === 0 || networks.length === 0) return [];
  const added = networks.flatMap((network) =>
    rules.map((line) => line.replace(rulePattern, (_, before, __, after) => before + network + after)),
  );
  const make = (): void => editFile(path, (text) => withBlock(text, [...block, ...new Set(added)], 'top'));
  return [{ text: `allowed the workers from ${networks.join(', ')} in ${path}`, make }];
}

/**
 * The lines of the configuration, pg_hba.conf and the password files that have one of the hosts `former`, or a
 * network with one of them and none of `present`. A line is never quoted, because it may have a password.
 */
export function oldMentions(
  directory: DataDirectory,
  conninfos: readonly string[],
  former: readonly string[],
  present: readonly string[],
): readonly string[] {
  const isOld = (word: string): boolean => {
    const [base = '', bits] = word.split('/');
    if (bits === undefined) return former.includes(word) && !present.includes(word);
    if (isIP(base) === 0 || !/^\d+$/.test(bits) || Number(bits) > (isIP(base) === 4 ? 32 : 128)) return false;
    const covers = (host: string): boolean => isIP(host) !== 0 && isInNetwork(host, word);
    return former.some(covers) && !present.some(covers);
  };
  const oldIn = (text: string): string | undefined =>
    [/[\s,='"[\]]+/, /[\s,='":@/]+/].flatMap((separator) => text.split(separator)).find(isOld);
  // The workers rewrite primary_conninfo.
  const settings = directory.contents.entries
    .filter(({ name }) => name !== 'primary_conninfo')
    .filter((entry, _, all) => all.findLast(({ name }) => name === entry.name) === entry)
    .flatMap(({ name, value, path, line }) => {
      const old = oldIn(value);
      return old === undefined ? [] : [`${path}, line ${line}: ${name} has ${old}`];
    });
  const passfiles = [...conninfos, lastValue(directory.contents.entries, 'primary_conninfo') ?? ''].map(
    (conninfo) => keywordOf(conninfo, 'passfile') ?? inHome('.pgpass') ?? join(directory.path, '.pgpass'),
  );
  const ruleFiles = [...authenticationFilesHere({ path: hbaFileOf(directory), isFolder: false })];
  const formatLines = (path: string, text: string, part: (line: string) => string): readonly string[] =>
    text.split('\n').flatMap((line, i) => {
      const old = oldIn(part(line.replace(/#.*/, '')));
      return old === undefined ? [] : [`${path}, line ${i + 1} has ${old}`];
    });
  return [
    ...settings,
    ...ruleFiles.flatMap(([path, one]) =>
      one.kind === 'file' ? formatLines(path, one.text, (line) => line) : [],
    ),
    ...[...new Set(passfiles)].flatMap((path) =>
      formatLines(
        path,
        readFileOrEmpty(path),
        (line) => /^(\\.|[^:\\])*/.exec(line)?.[0].replaceAll('\\', '') ?? '',
      ),
    ),
  ];
}
