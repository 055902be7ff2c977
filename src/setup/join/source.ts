/** `pgkeeper join`: logs in to the cluster, finds its master, and reads what the new node takes over. */

import { isIP } from 'node:net';
import { isatty } from 'node:tty';
import { ConnectionFailure, connect, type Session, withSession } from '../../cluster/connection/session.js';
import { leadsHere } from '../../cluster/connection/this-host.js';
import { refuseUnknownServer } from '../../cluster/requests/known-version.js';
import { isUri, keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { isLoopback, isSocketHost } from '../../core/formats/conninfo-rules.js';
import type { SetupOptions } from '../../host/machine/options.js';
import { askPassword, givenPassword, workerRole } from '../../host/machine/password.js';
import { isUnmetDemand } from '../../postgres/client/authentication.js';
import { parseTarget } from '../../postgres/client/connect.js';
import {
  guardedConninfo,
  passwordIn,
  resolveKeywords,
  typedConninfo,
} from '../../postgres/client/connection-parameters.js';
import { fileSettingNameSql } from '../../postgres/client/file-settings.js';
import { textOfBytes } from '../../process/raw-text.js';
import { refused, wrongUsage } from '../../terminal/exit-codes.js';
import { wordOf } from '../../text/authentication-lines.js';

export interface JoinOptions extends SetupOptions {
  readonly from: string;
  readonly force?: boolean;
  readonly acceptOtherCollation?: boolean;
  readonly replica?: boolean;
  readonly upstream?: string;
  readonly delay?: string;
  readonly cloneCommand?: string;
}

export interface RegisteredNode {
  readonly name: string;
  readonly conninfo: string;
  readonly is_master: boolean;
  readonly replicationHost?: string;
}

export interface RegisteredReplica extends RegisteredNode {
  readonly upstream: string | null;
}

export interface FileSetting {
  readonly name: string;
  readonly value: string;
  readonly file: string;
}

export interface JoinSource {
  /** A session of the workers' role on the master. Its conninfo has the password. */
  readonly session: Session;
  readonly master: RegisteredNode;
  readonly nodes: readonly RegisteredNode[];
  readonly replicas: readonly RegisteredReplica[];
  readonly role: string;
  /** Undefined if the role logs in without one. */
  readonly password: string | undefined;
  /** The lines of the master's configuration files, in the order of reading. */
  readonly settings: readonly FileSetting[];
  readonly paths: Readonly<
    Record<'data_directory' | 'hba_file' | 'ident_file', string> & { hosts_file?: string }
  >;
  readonly standbyNames: string;
  readonly slots: readonly string[];
}

/** Completes --from, which may be a bare HOST or HOST:PORT, with the role and database that `init` uses. */
export function sourceConninfo(from: string): string {
  if (from.trim() === '') throw wrongUsage('--from: give the address of a node of the cluster');
  const given = typedConninfo(isUri(from) || from.includes('=') ? from : `postgresql://${from}`);
  return withKeywords(given, {
    user: keywordOf(given, 'user') ?? workerRole,
    dbname: keywordOf(given, 'dbname') ?? 'postgres',
  });
}

export function withPassword(conninfo: string, password: string | undefined): string {
  return password === undefined ? conninfo : withKeywords(conninfo, { password });
}

/** The server's message has this host's address as the server sees it, in any language. */
function missingRules(message: string, user: string): readonly string[] {
  const address = message
    .slice(message.indexOf('pg_hba'))
    .match(/[\da-f.:]+/g)
    ?.find(isIP);
  const network = address === undefined ? 'NETWORK' : `${address}/${isIP(address) === 4 ? 32 : 128}`;
  return [
    'If this host is outside the network that was given to init, add these lines to the rules of pgkeeper hba, or to pg_hba.conf on every node. With TLS, write hostssl:',
    ...['all', 'replication'].map((database) => `host ${database} ${wordOf(user)} ${network} scram-sha-256`),
  ];
}

const isRefusedLogin = (error: unknown): error is ConnectionFailure =>
  error instanceof ConnectionFailure && error.kind === 'auth';

/** A login is tried with and without TLS, and the rules usually admit only one of both. */
const isWrongPassword = (error: unknown): boolean =>
  isRefusedLogin(error) &&
  !isUnmetDemand(error.message) &&
  error.message.split('; other attempt: ').some((one) => !/pg_hba/.test(one));

async function isOwnHost(conninfo: string): Promise<boolean> {
  const { host } = parseTarget(conninfo);
  return !isLoopback(host) && !isSocketHost(host) && (await leadsHere(host)) === true;
}

/** A pasted password often has a space at one end. A password may also really have one, so that is tried first. */
async function logInAtPrompt(from: string, user: string): Promise<Session> {
  const typed = await askPassword(user);
  return connect(withPassword(from, typed)).catch((error: unknown) => {
    if (!isWrongPassword(error) || [typed, ''].includes(typed.trim())) throw error;
    return connect(withPassword(from, typed.trim()));
  });
}

/** `stored` is the password that an earlier run left on this host. It may be that of a former cluster. */
async function logIn(options: JoinOptions, stored: string | undefined): Promise<Session> {
  const from = guardedConninfo(sourceConninfo(options.from));
  const { user } = parseTarget(from);
  try {
    if (options.password === true && options.passwordFile === undefined)
      return await logInAtPrompt(from, user);
    const given = (await givenPassword(options, user)) ?? passwordIn(resolveKeywords(from));
    const mayAsk = given === undefined && options.password !== false && isatty(0);
    return await connect(withPassword(from, given ?? stored)).catch((error: unknown) => {
      if (!mayAsk || !isWrongPassword(error)) throw error;
      return logInAtPrompt(from, user);
    });
  } catch (error) {
    if (error instanceof ConnectionFailure && error.kind === 'refused' && (await isOwnHost(from)))
      throw new ConnectionFailure(error.kind, error.message, [
        'That address belongs to this host. Give --from the address of a node that is in the cluster now.',
      ]);
    if (!isRefusedLogin(error) || isUnmetDemand(error.message)) throw error;
    const hints = isWrongPassword(error)
      ? [
          'To see the password, run this on a node of the cluster: pgkeeper password show',
          'join asks for it on a terminal. A script gives it with --password-file.',
        ]
      : missingRules(error.message, user);
    throw new ConnectionFailure(error.kind, error.message, hints);
  }
}

async function registeredNodes(session: Session): Promise<readonly RegisteredNode[]> {
  const sql = `select name, conninfo, is_master, (select n ->> 'replicationHost' from pgkeeper.cluster_state c,
    jsonb_array_elements(c.nodes) n where n ->> 'name' = name) as host from pgkeeper.node_info order by seqno`;
  const rows = await registryRows<RegisteredNode & { readonly host: string | null }>(session, sql);
  return rows.map(({ host, ...node }) => (host === null ? node : { ...node, replicationHost: host }));
}

export function registeredReplicas(session: Session): Promise<readonly RegisteredReplica[]> {
  const sql = 'select name, conninfo, false as is_master, upstream from pgkeeper.replica_info order by seqno';
  return registryRows(session, sql);
}

async function registryRows<Row extends RegisteredNode>(
  { client }: Session,
  sql: string,
): Promise<readonly Row[]> {
  const { rows } = await client.query<Row>(sql).catch((error: { readonly code?: string }) => {
    if (['42P01', '3F000', '42501'].includes(error.code ?? '')) return { rows: [] };
    throw error;
  });
  return rows;
}

/** The caller ends the session. */
export async function openSource(options: JoinOptions, stored: string | undefined): Promise<JoinSource> {
  const first = await logIn(options, stored);
  const nodes = await refuseUnknownServer(first.client, 'that server')
    .then(() => registeredNodes(first))
    .finally(() => first.client.end());
  const master = nodes.find(({ is_master }) => is_master);
  if (master === undefined)
    throw refused(`that server has no registry in the database ${parseTarget(first.conninfo).database}`, [
      'Run pgkeeper init on the master first. It prints the command for this host.',
    ]);
  const role = parseTarget(master.conninfo).user;
  if (role !== parseTarget(first.conninfo).user && keywordOf(master.conninfo, 'password') === undefined)
    throw refused(`the nodes connect as the role ${role}`, [
      `Put user=${role} into --from, and give its password.`,
    ]);
  const password = keywordOf(master.conninfo, 'password') ?? keywordOf(first.conninfo, 'password');
  const session = await connect(withPassword(master.conninfo, password));
  try {
    const replicas = await registeredReplicas(session);
    return {
      session,
      master,
      nodes,
      replicas,
      role,
      password,
      ...(await masterConfiguration(session, master)),
    };
  } catch (error) {
    await session.client.end();
    throw error;
  }
}

/** A value as the file has it, in hex. The file need not be in the database's encoding. */
const valueBytesSql = "encode(replace(setting, chr(92), repeat(chr(92), 2))::bytea, 'hex')";

async function masterConfiguration(
  { client }: Session,
  master: RegisteredNode,
): Promise<Pick<JoinSource, 'settings' | 'paths' | 'standbyNames' | 'slots'>> {
  const { rows } = await client.query<{
    standby: boolean;
    names: string;
    slots: string[];
    settings: FileSetting[] | null;
    paths: JoinSource['paths'];
  }>(
    `select pg_is_in_recovery() as standby, current_setting('synchronous_standby_names') as names,
      array(select slot_name::text from pg_replication_slots) as slots,
      (select json_object_agg(name, setting) from pg_settings
        where name in ('data_directory', 'hba_file', 'ident_file', 'hosts_file')) as paths,
      (select json_agg(json_build_object('name', ${fileSettingNameSql}, 'value', ${valueBytesSql}, 'file', sourcefile) order by seqno)
        from pg_file_settings where name is not null) as settings`,
  );
  if (rows[0]?.standby !== false)
    throw refused(`the cluster has no master: ${master.name} is a standby now`, [
      'pgkeeper explain shows why. Join when there is a master again.',
    ]);
  return {
    settings: (rows[0].settings ?? []).map((one) => ({
      ...one,
      value: textOfBytes(Buffer.from(one.value, 'hex')),
    })),
    paths: rows[0].paths,
    standbyNames: rows[0].names,
    slots: rows[0].slots,
  };
}

/** Runs `work` on the present master, which may have changed during a long copy. */
export async function onPresentMaster<T>(
  source: JoinSource,
  work: (session: Session) => Promise<T>,
): Promise<T> {
  const writable = (node: RegisteredNode): string =>
    withKeywords(withPassword(node.conninfo, source.password), { target_session_attrs: 'primary' });
  for (const node of [source.master, ...source.nodes.filter((one) => one !== source.master)]) {
    const session = await connect(writable(node)).catch(() => null);
    if (session !== null) return work(session).finally(() => session.client.end().catch(() => undefined));
  }
  return withSession(writable(source.master), work);
}
