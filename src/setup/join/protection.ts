/**
 * `pgkeeper join`: the settings that protect a node and need something on its host: TLS, the token and the
 * certificate of the HTTP listener, and the group of the socket. Each group is taken over as a whole.
 */

import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { isAbsolute, join, resolve } from 'node:path';
import { keywordOf } from '../../core/formats/conninfo.js';
import type { SettingValues } from '../../host/machine/options.js';
import type { ServerOwner } from '../../host/machine/owner.js';
import { tokenFileName } from '../../http/token.js';
import { readFileRules } from '../../postgres/registry/hba.js';
import { contentHere, type PathContent } from '../../process/authentication-files.js';
import { type FileEntry, lastValue } from '../../process/configuration-file.js';
import { hostsFileOf } from '../../process/hosts-file.js';
import { namesOwnCertificate, namesThrowAwayCertificate } from '../../process/server-certificate.js';
import { parseListenAddress } from '../../settings/http.js';
import { refused } from '../../terminal/exit-codes.js';
import { parseBoolean, parseInteger } from '../../text/setting-values.js';
import { contentOnMaster, pathWithin } from './files.js';
import { planHostCertificates } from './host-certificates.js';
import type { FilePlan } from './rules.js';
import { clusterSettings, lastValues } from './settings.js';
import type { JoinSource } from './source.js';

export interface NewNode {
  readonly source: JoinSource;
  readonly owner: ServerOwner;
  readonly dataDirectory: string;
  readonly configFile: string;
  readonly copies: boolean;
  readonly isRegistered: boolean;
  /** The configuration that this host keeps. */
  readonly own: readonly FileEntry[];
  /** The values of --set. */
  readonly given: SettingValues;
}

export interface Protection extends FilePlan {
  readonly settings: SettingValues;
}

/** The file that a setting will name on this node. */
interface NamedFile extends FilePlan {
  readonly name: string;
  readonly value: string;
  readonly isThere: boolean;
}

const nothing: Protection = { settings: {}, contents: new Map(), notes: [] };
const usualFiles: SettingValues = { ssl_cert_file: 'server.crt', ssl_key_file: 'server.key' };
/** These decide which client certificates are valid, so they must have the same content on every node. */
const trustSettings = ['ssl_ca_file', 'ssl_crl_file', 'ssl_crl_dir'];

export async function planProtection(node: NewNode, taken: SettingValues): Promise<Protection> {
  const all = merged([await tls(node), await listener(node, taken), socketGroup(node, taken)]);
  // A second line would come into force when `pgkeeper set` resets the value.
  const settings = Object.entries(all.settings).filter(([name]) => !isOfCluster(node, name));
  return { ...all, settings: Object.fromEntries(settings) };
}

function merged(parts: readonly Protection[]): Protection {
  return {
    settings: Object.fromEntries(parts.flatMap(({ settings }) => Object.entries(settings))),
    contents: new Map(parts.flatMap(({ contents }) => [...contents])),
    notes: parts.flatMap(({ notes }) => notes),
  };
}

const using = (files: readonly NamedFile[]): Protection =>
  merged(files.map((file) => ({ ...file, settings: { [file.name]: file.value } })));

const missingOf = (files: readonly NamedFile[]): string =>
  files.flatMap(({ value, isThere }) => (isThere ? [] : [value])).join(' and ');

/** A value of `pgkeeper set` overrides this host's. */
const isOfCluster = ({ source }: NewNode, name: string): boolean => name in clusterSettings(source.settings);

/** A file in the master's data directory comes along, also if a copy leaves it out because it is a link. */
async function fileOfMaster(node: NewNode, name: string): Promise<NamedFile | null> {
  const { source, dataDirectory, copies } = node;
  const value = lastValues(source.settings)[name] ?? usualFiles[name] ?? '';
  if (value === '') return null;
  const { client } = source.session;
  const there = { path: resolve(source.paths.data_directory, value), isFolder: name.endsWith('_dir') };
  const inner = pathWithin(source.paths.data_directory, there.path);
  const path = resolve(dataDirectory, inner ?? value);
  const isTrust = trustSettings.includes(name);
  const file = { ...nothing, name, value: inner ?? value, isThere: existsSync(path) };
  if (inner === null) {
    const content = isTrust && file.isThere && !there.isFolder ? await contentOnMaster(client, there) : null;
    const differs =
      content !== null && JSON.stringify(content) !== JSON.stringify(contentHere({ path, isFolder: false }));
    return {
      ...file,
      notes: differs
        ? [`${path} differs from the master's, so this node may accept other client certificates`]
        : [],
    };
  }
  if (file.isThere && !copies && !isTrust) return file;
  const content = await contentOnMaster(client, there);
  if (content === null) return { ...file, isThere: file.isThere || copies };
  if (content.kind === 'missing') return { ...file, isThere: file.isThere && !copies };
  const contents = new Map<string, PathContent>([[path, content]]);
  for (const one of content.kind === 'folder' ? content.names : []) {
    const member = await contentOnMaster(client, { path: join(there.path, one), isFolder: false });
    if (member !== null) contents.set(join(path, one), member);
  }
  return { ...file, isThere: true, contents };
}

/** Null unless --set or this host's configuration names another file than the master's. */
function fileOfHost(node: NewNode, name: string): NamedFile | null {
  const { source, dataDirectory, copies, own, given } = node;
  const value = given[name] ?? (lastValue(own, name) || undefined);
  if (value === undefined || value === lastValues(source.settings)[name] || isOfCluster(node, name))
    return null;
  const isThere = value === '' || (copies && !isAbsolute(value)) || existsSync(resolve(dataDirectory, value));
  return { ...nothing, name, value, isThere };
}

async function filesFor(node: NewNode, names: readonly string[]): Promise<readonly NamedFile[]> {
  const files: (NamedFile | null)[] = [];
  for (const name of names) {
    const own = fileOfHost(node, name);
    if (own === null || name in node.given || !trustSettings.includes(name)) {
      files.push(own ?? (await fileOfMaster(node, name)));
      continue;
    }
    const master = await fileOfMaster(node, name);
    const notes = [
      `${name} stays ${own.value}, unlike the master's, so this node may accept other client certificates`,
    ];
    files.push(master?.isThere === true ? master : { ...own, notes });
  }
  return files.filter((file) => file !== null);
}

/** Null unless pg_hosts.conf will choose this node's certificates. */
async function certificatesByHost(node: NewNode): Promise<Protection | null> {
  const { source, configFile, own, given } = node;
  const master = lastValues(source.settings);
  const sni = clusterSettings(source.settings)['ssl_sni'] ?? given['ssl_sni'] ?? master['ssl_sni'];
  if (parseBoolean(sni ?? 'off') !== true) return null;
  const hostsFile = hostsFileOf(configFile, given['hosts_file'] ?? lastValue(own, 'hosts_file'));
  const plan = await planHostCertificates({ ...node, hostsFile });
  // A copy of the master's configuration would name the master's file.
  const place = 'hosts_file' in master ? { hosts_file: hostsFile } : {};
  return plan === null ? null : { ...plan, settings: { ssl_sni: 'on', ...place } };
}

/** The value of `pgkeeper set` would replace this host's certificate, and the pools would not accept that one. */
function refuseOtherCertificate({ source, own, given, isRegistered, configFile }: NewNode): void {
  if (!namesOwnCertificate(clusterSettings(source.settings)['ssl_cert_file'])) return;
  const file = given['ssl_cert_file'] ?? ((!isRegistered && lastValue(own, 'ssl_cert_file')) || null);
  if (file === null || namesOwnCertificate(file) || namesThrowAwayCertificate(file)) return;
  throw refused(
    `this host would lose its certificate ${file}, because every node gets one from the cluster's CA`,
    [
      `To accept that, name no ssl_cert_file in ${configFile} or with --set.`,
      'Or first move the cluster to your own certificates: see docs/rotate-certificates.md.',
    ],
  );
}

/** Keeps TLS on if this node has the files for it. Refuses a node that would lack what the cluster relies on. */
async function tls(node: NewNode): Promise<Protection> {
  const { source, owner, given } = node;
  const master = lastValues(source.settings);
  const isRequired = ['sslmode', 'channel_binding'].some((keyword) =>
    /^(require|verify)/.test(keywordOf(source.master.conninfo, keyword) ?? ''),
  );
  const isOn = parseBoolean(given['ssl'] ?? master['ssl'] ?? (isRequired ? 'on' : 'off')) === true;
  if (!isOn && isRequired && 'ssl' in given)
    throw refused('the nodes connect with TLS', ['Leave out --set ssl=off.']);
  if (!isOn && !isRequired) return nothing;
  const refusal = (why: string, files: readonly NamedFile[]): Error => {
    const flags = files.flatMap(({ name, isThere }) => (isThere ? [] : [`--set ${name}=PATH`]));
    return refused(`${why}, and this host lacks ${missingOf(files)}`, [
      `Put that there, for the user ${owner.name}, or give another path with ${flags.join(' ')}.`,
    ]);
  };
  refuseOtherCertificate(node);
  const byHost = await certificatesByHost(node);
  const usual = await filesFor(node, ['ssl_cert_file', 'ssl_key_file']);
  const identity = byHost !== null && missingOf(usual) !== '' ? [] : usual;
  if (missingOf(identity) !== '') {
    if (isRequired) throw refusal('the nodes connect with TLS', identity);
    if ('ssl' in given || isOfCluster(node, 'ssl')) throw refusal('ssl is on', identity);
    const note = `this host lacks ${missingOf(identity)}, so ssl is off here: clients that need TLS cannot use this node`;
    return { ...nothing, settings: { ssl: 'off' }, notes: [note] };
  }
  const trust = await filesFor(node, trustSettings);
  const { rules } = await readFileRules(source.session.client);
  if (
    missingOf(trust) !== '' &&
    rules.some(({ options }) => options?.some((one) => one.startsWith('clientcert=')))
  )
    throw refusal('the master checks the certificates of clients', trust);
  const allOrNone = (files: readonly NamedFile[]): Protection => {
    if (missingOf(files) === '') return using(files);
    const names = files.map(({ name }) => name);
    if (names.some((name) => name in given || isOfCluster(node, name))) throw refusal('ssl is on', files);
    const note = `this host lacks ${missingOf(files)}, so these settings are left out: ${names.join(', ')}`;
    return { ...nothing, settings: Object.fromEntries(names.map((name) => [name, ''])), notes: [note] };
  };
  const getsKey = identity.some(({ contents }) => contents.size > 0);
  const passphrase = Object.entries(master).filter(([name]) => getsKey && name.startsWith('ssl_passphrase_'));
  return merged([
    { ...nothing, settings: { ssl: 'on', ...Object.fromEntries(passphrase) } },
    byHost ?? nothing,
    using(identity),
    allOrNone(trust),
    allOrNone(await filesFor(node, ['ssl_dh_params_file'])),
  ]);
}

/** The settings are taken over even if a file is missing. The worker then keeps the port closed. */
async function listener(node: NewNode, taken: SettingValues): Promise<Protection> {
  const { source, own, given } = node;
  const files = await filesFor(
    node,
    ['token', 'cert', 'key'].map((one) => `pg_keeper.http_${one}_file`),
  );
  const name = 'pg_keeper.http_listen';
  const address =
    clusterSettings(source.settings)[name] ?? given[name] ?? taken[name] ?? lastValue(own, name) ?? '';
  // The worker fetches the cluster's own token.
  const missing = missingOf(files.filter(({ value }) => value !== tokenFileName));
  const isClosed = missing !== '' && parseListenAddress(address) !== null;
  const note = `this host lacks ${missing}, so the HTTP listener stays closed until you put that there`;
  return merged([using(files), { ...nothing, notes: isClosed ? [note] : [] }]);
}

/** A server does not start with a group to which it cannot give its socket. */
function socketGroup({ owner, given }: NewNode, taken: SettingValues): Protection {
  const group = taken['unix_socket_group'] ?? '';
  if (group === '' || 'unix_socket_group' in given) return nothing;
  const groups = ['-G', '-Gn'].map(
    (flag) => spawnSync('id', [flag, owner.name], { encoding: 'utf8' }).stdout,
  );
  if (groups.join(' ').split(/\s+/).includes(group)) return nothing;
  const mode = (parseInteger(taken['unix_socket_permissions'] ?? '0777') ?? 0o700) & 0o707;
  const permissions = `0${(mode | ((mode & 0o7) << 3)).toString(8)}`;
  return {
    ...nothing,
    settings: { unix_socket_group: '', unix_socket_permissions: permissions },
    notes: [
      `${owner.name} is not in the group ${group} on this host, so unix_socket_group is left out, and the socket gets the mode ${permissions}`,
    ],
  };
}
