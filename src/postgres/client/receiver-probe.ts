/**
 * Finds out why a standby does not stream, by making the requests of its WAL receiver. PostgreSQL keeps that
 * error only in the server log, whose place, format and language vary.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type pg from 'pg';
import { leadsNowhere } from '../../core/detection/following.js';
import { isUri, keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { formatLsn, type Lsn, parseLsn } from '../../core/formats/lsn.js';
import { parseHistory } from '../../core/formats/timeline-history.js';
import { discardClient, openClient, queryWithTimeout } from './connect.js';
import { resolveKeywords, targetIn } from './connection-parameters.js';
import { ConninfoError, classifyFailure, sqlStateOf } from './failure.js';

export interface Receiver {
  readonly conninfo: string;
  /** Empty without a slot. */
  readonly slot: string;
  /** Null if it is not known, or if the standby needs no WAL yet. Then only the login is tried. */
  readonly wanted: WantedWal | null;
}

interface WantedWal {
  readonly systemIdentifier: string;
  /** The end of the standby's WAL. It decides the timeline. */
  readonly position: Lsn;
  /** The beginning of that segment, where a WAL receiver starts. */
  readonly from: Lsn;
}

export interface ReceiverProbeOptions {
  /** The home of the server's user, if this process runs as another user. */
  readonly home?: string | undefined;
  /** Ends the trial. Its result then means nothing. */
  readonly signal?: AbortSignal;
}

export interface ReceiverError {
  /** It contains no password. */
  readonly message: string;
  /** Another WAL receiver holds the standby's slot. That may be the standby's own. */
  readonly isSlotInUse?: boolean;
}

const objectInUse = '55006';
const undefinedFile = '58P01';
const timeoutMs = 3000;
/** If the network fails during a trial, the WAL sender releases the slot after this time. */
const senderOptions = '-c wal_sender_timeout=2s';
const unfit = 'pgkeeper cannot connect with this primary_conninfo; the log of the standby has the error';

/** A standby starts its WAL receiver only when it has replayed the WAL that it has. */
const receiverSql = `select current_setting('primary_conninfo') as conninfo, current_setting('primary_slot_name') as slot,
    c.system_identifier::text as identifier, i.bytes_per_wal_segment as segment_bytes,
    greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())::text as position,
    exists (select from pg_stat_activity where backend_type = 'startup'
      and wait_event in ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream')) as waits
  from pg_control_system() c, pg_control_init() i where pg_is_in_recovery()`;

interface ReceiverRow {
  readonly conninfo: string;
  readonly slot: string;
  readonly identifier: string;
  readonly segment_bytes: number;
  readonly position: string;
  readonly waits: boolean;
}

/** What the WAL receiver of this server would ask for. Null if the server is not a standby. */
export async function readReceiver(client: pg.Client): Promise<Receiver | null> {
  const [row] = (await queryWithTimeout(client, receiverSql, [], timeoutMs)).rows as ReceiverRow[];
  if (row === undefined) return null;
  const position = parseLsn(row.position);
  const from = (position - (position % BigInt(row.segment_bytes))) as Lsn;
  const wanted = row.waits ? { systemIdentifier: row.identifier, position, from } : null;
  return { conninfo: row.conninfo, slot: row.slot, wanted };
}

/**
 * Returns null if the upstream server would send WAL. A stream that the workers have stopped is no error.
 * Never rejects.
 */
export async function probeReceiver(
  receiver: Receiver,
  options: ReceiverProbeOptions = {},
): Promise<ReceiverError | null> {
  if (receiver.conninfo === '') return { message: 'primary_conninfo is empty' };
  if (leadsNowhere(receiver.conninfo)) return null;
  let place = '';
  try {
    const conninfo = probeConninfo(receiver.conninfo, options.home);
    const { host, port, database } = targetIn(resolveKeywords(conninfo));
    // In a URI, an unencoded @ or / moves parts of the password into these fields.
    if (isUri(receiver.conninfo) && /.@/.test(`${host} ${database}`)) return { message: unfit };
    place = `${host}:${port}`;
    const problem = await ask(conninfo, receiver, options.signal);
    return problem === null ? null : { message: `${place}: ${problem}` };
  } catch (error) {
    // The message about an invalid conninfo may quote a part of its password.
    if (place === '' || error instanceof ConninfoError) return { message: unfit };
    return { message: `${place}: ${messageOf(error)}`, isSlotInUse: sqlStateOf(error) === objectInUse };
  }
}

/**
 * A poll carries only the message, and released commands recognise removed WAL by its English words. The
 * server may use another language.
 */
function messageOf(error: unknown): string {
  const { message } = classifyFailure(error);
  const segment = sqlStateOf(error) === undefinedFile ? /\b[0-9A-F]{24}\b/.exec(message)?.[0] : undefined;
  return segment === undefined ? message : `requested WAL segment ${segment} has already been removed`;
}

/** True only if the server at `conninfo` answers that it has removed the WAL that the receiver asks for. */
export function isWalRemoved(conninfo: string, receiver: Receiver): Promise<boolean> {
  return ask(conninfo, { ...receiver, slot: '' }).then(
    () => false,
    (error: unknown) => sqlStateOf(error) === undefinedFile,
  );
}

const filesInHome: Readonly<Record<string, string>> = {
  passfile: '.pgpass',
  sslcert: '.postgresql/postgresql.crt',
  sslkey: '.postgresql/postgresql.key',
  sslrootcert: '.postgresql/root.crt',
};

/** The conninfo with the files that the server's libpq would use. Throws ConninfoError. */
export function probeConninfo(conninfo: string, home: string | undefined): string {
  const keywords = resolveKeywords(conninfo);
  const files = Object.entries(home === undefined ? {} : filesInHome)
    .map(([keyword, file]) => [keyword, join(home ?? '', file)] as const)
    .filter(
      ([keyword, path]) => !keywordOf(conninfo, keyword) && (keyword === 'passfile' || existsSync(path)),
    );
  return withKeywords(conninfo, {
    ...Object.fromEntries(files),
    options: `${keywords.get('options') ?? ''} ${senderOptions}`,
    sslkeylogfile: null,
  });
}

/** The session has a name of its own and reports no position, so no commit and no election counts it. */
async function ask(
  conninfo: string,
  { slot, wanted }: Receiver,
  signal?: AbortSignal,
): Promise<string | null> {
  const client = await openClient(conninfo, {
    applicationName: 'pgkeeper trial',
    connectTimeoutMs: timeoutMs,
    replication: true,
    ownPasswordOnly: true,
  });
  const end = (): void => discardClient(client);
  signal?.addEventListener('abort', end);
  try {
    if (wanted === null || signal?.aborted === true) return null;
    const { rows } = await queryWithTimeout(client, 'IDENTIFY_SYSTEM', [], timeoutMs);
    const { systemid, timeline } = rows[0] as { readonly systemid: string; readonly timeline: unknown };
    if (systemid !== wanted.systemIdentifier)
      return `its system identifier is ${systemid}, but that of the standby is ${wanted.systemIdentifier}`;
    const by = slot === '' ? '' : `SLOT ${client.escapeIdentifier(slot)} `;
    const on = await timelineAt(client, Number(timeline), wanted.position);
    // The error about a removed segment comes in place of the first data.
    await Promise.race([
      new Promise((resolve) => client.connection.once('copyData', resolve)),
      queryWithTimeout(
        client,
        `START_REPLICATION ${by}${formatLsn(wanted.from)} TIMELINE ${on}`,
        [],
        timeoutMs,
      ),
    ]);
    return null;
  } finally {
    signal?.removeEventListener('abort', end);
    end();
  }
}

/** The timeline that holds `position` in the history of the server, whose own timeline is `newest`. */
async function timelineAt(client: pg.Client, newest: number, position: Lsn): Promise<number> {
  if (newest === 1) return newest;
  const { rows } = await queryWithTimeout(client, `TIMELINE_HISTORY ${newest}`, [], timeoutMs);
  const past = parseHistory(String((rows[0] as { readonly content: unknown }).content));
  return past.find(({ end }) => position < end)?.timeline ?? newest;
}
