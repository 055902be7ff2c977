/**
 * `pgkeeper events`: prints the event log. With --follow it polls for new events until interrupted. On the
 * master, NOTIFY triggers the next poll early. A standby does not allow LISTEN.
 */

import type pg from 'pg';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { connect, connectTimeoutMs, type Session, withSession } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { probeShutdownsUntilExit } from '../../postgres/client/shutdown-probe.js';
import { type ExitCode, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { counted, print, printJson, printStderr } from '../../terminal/output.js';
import { parseDuration } from '../../text/duration.js';

export interface EventsOptions extends ConnectionOptions {
  readonly json?: boolean;
  readonly follow?: boolean;
  readonly limit: string;
  readonly node?: string;
  readonly since?: string;
}

interface EventRow {
  readonly id: string;
  readonly at: Date;
  readonly epoch: string;
  readonly node: string;
  readonly code: string;
  readonly sentence: string;
  readonly details: Readonly<Record<string, unknown>>;
}

const timestamp = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?(?:Z|([+-]\d\d)(?::?(\d\d))?)?)?$/;

/** Parses --since. A timestamp without a zone is in UTC, like the times that this command prints. */
export function parseSince(text: string, nowMs: number): Date {
  const duration = parseDuration(text, Number.POSITIVE_INFINITY);
  if (duration.kind === 'duration') return new Date(Math.max(0, nowMs - duration.ms));
  const [, day, time = '00:00', seconds = '', hours = '+00', minutes = '00'] = timestamp.exec(text) ?? [];
  const date = new Date(`${day}T${time}${seconds}${hours}:${minutes}`);
  // Date would accept February 30 as a day in March.
  if (day !== undefined && !Number.isNaN(date.getTime()) && new Date(day).toISOString().startsWith(day))
    return date;
  throw wrongUsage(`--since: "${text}" is neither a duration nor a timestamp`, [
    'Examples: 90s, 30min, 1h, 7d, 2026-01-31, "2026-01-31 14:00" (UTC), 2026-01-31T14:00+01:00',
  ]);
}

export async function runEvents(given: EventsOptions): Promise<ExitCode> {
  const options =
    given.since === undefined
      ? given
      : { ...given, since: parseSince(given.since, Date.now()).toISOString() };
  if (!/^[1-9]\d{0,8}$/.test(options.limit))
    throw wrongUsage(`--limit ${options.limit}: not a positive number`);
  const conninfo = conninfoOf(options);
  if (options.follow === true) return follow(conninfo, options);
  const rows = await withSession(conninfo, async ({ client }) => {
    await refuseUnknownNode(client, options.node);
    return lastEvents(client, options);
  });
  if (options.json === true) printJson(rows.map(jsonOf));
  else {
    for (const row of rows) print(formatLine(row));
    if (rows.length === 0)
      printStderr(options.since === undefined ? 'no events yet' : `no events since ${options.since}`);
  }
  return exitCodes.done;
}

/** Refuses an unknown node name. The name of a removed node is accepted as long as it has events. */
async function refuseUnknownNode(client: pg.Client, node: string | undefined): Promise<void> {
  if (node === undefined) return;
  try {
    const events = await client.query('select from pgkeeper.events where node = $1 limit 1', [node]);
    if (events.rows.length > 0) return;
    // Use the view, because a role that may read events need not have access to the table of witnesses.
    const { rows } = await client.query<{ name: string }>('select name from pgkeeper.status');
    const names = rows.map(({ name }) => name);
    if (names.includes(node)) return;
    const there = names.length === 0 ? '' : `; there are ${names.join(', ')}`;
    throw wrongUsage(`no node is registered as ${node}, and there are no events for that name${there}`);
  } catch (error) {
    throw sqlFailure(error);
  }
}

const columns = 'select id::text, at, epoch::text, node, code, sentence, details from pgkeeper.events';
const filter = '($2::text is null or node = $2) and ($3::timestamptz is null or at >= $3)';

/**
 * Returns the newest events, sorted by time and not by id. A worker without a master stores its events late.
 * Reports on stderr if --limit cut off older events.
 */
async function lastEvents(client: pg.Client, options: EventsOptions): Promise<readonly EventRow[]> {
  try {
    const limit = Number(options.limit);
    const { rows } = await client.query<EventRow>(
      `select * from (${columns} where ${filter} order by pgkeeper.events.id desc limit $1) e order by e.at, e.id::bigint`,
      [limit + 1, options.node ?? null, options.since ?? null],
    );
    if (rows.length <= limit) return rows;
    printStderr(`showing only the newest ${counted(limit, 'event')}; use --limit for more`);
    const extra = rows.reduce((a, b) => (BigInt(a.id) < BigInt(b.id) ? a : b));
    return rows.filter((row) => row !== extra);
  } catch (error) {
    throw sqlFailure(error);
  }
}

function jsonOf(row: EventRow): object {
  return { ...row, id: Number(row.id), epoch: Number(row.epoch), at: row.at.toISOString() };
}

/** One line for each event, also when a hook's output in it has several. */
function formatLine(row: EventRow): string {
  const sentence = row.sentence.replaceAll('\n', '\\n');
  return `${row.at.toISOString()}  epoch ${row.epoch}  ${row.node}  ${row.code}: ${sentence}`;
}

/**
 * How many ids before the newest are read again. An id is assigned at insert, not at commit, so a lower id
 * can become visible after a higher one.
 */
const rereadIds = 200;
const pollMs = 1000;

class Follower {
  readonly #conninfo: string;
  readonly #options: EventsOptions;
  readonly #seen = new Set<string>();
  #newest = 0n;
  #primed = false;
  #stopped = false;
  #wake: () => void = () => undefined;

  constructor(conninfo: string, options: EventsOptions) {
    this.#conninfo = conninfo;
    this.#options = options;
  }

  stop(): void {
    this.#stopped = true;
    this.#wake();
  }

  /** A failure before the first read ends the command. After that, it reconnects. */
  async run(): Promise<void> {
    while (!this.#stopped) {
      try {
        await this.#session();
      } catch (error) {
        if (!this.#primed) throw sqlFailure(error);
        printStderr(`connection lost (${sqlFailure(error).message.split('\n')[0]}), trying again`);
        await this.#pause();
      }
    }
  }

  async #session(): Promise<void> {
    const session = await connect(this.#conninfo);
    const { client } = session;
    try {
      client.on('notification', () => this.#wake());
      const { rows } = await client.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
      if (rows[0]?.standby === false) await client.query('listen pgkeeper');
      while (!this.#stopped) {
        await this.#read(session);
        await this.#pause();
      }
    } finally {
      client.end().catch(() => undefined);
    }
  }

  async #read({ client, conninfo }: Session): Promise<void> {
    if (!this.#primed) {
      await refuseUnknownNode(client, this.#options.node);
      for (const row of await lastEvents(client, this.#options)) this.#show(row);
      const { rows } = await client.query<EventRow>(
        `${columns} order by pgkeeper.events.id desc limit ${rereadIds}`,
      );
      for (const row of rows) this.#mark(row);
      this.#primed = true;
      return;
    }
    const from = this.#newest - BigInt(rereadIds);
    // The host may have vanished: TCP alone would notice after many minutes.
    const { rows } = await queryWithTimeout(
      client,
      `${columns} where id > $1 and ${filter} order by pgkeeper.events.id`,
      [String(from), this.#options.node ?? null, this.#options.since ?? null],
      connectTimeoutMs(conninfo),
    );
    for (const row of rows as EventRow[]) if (!this.#seen.has(row.id)) this.#show(row);
    for (const id of this.#seen) if (BigInt(id) <= from - BigInt(rereadIds)) this.#seen.delete(id);
  }

  #mark(row: EventRow): void {
    this.#seen.add(row.id);
    const id = BigInt(row.id);
    if (id > this.#newest) this.#newest = id;
  }

  #show(row: EventRow): void {
    this.#mark(row);
    print(this.#options.json === true ? JSON.stringify(jsonOf(row)) : formatLine(row));
  }

  #pause(): Promise<void> {
    if (this.#stopped) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, pollMs);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }
}

async function follow(conninfo: string, options: EventsOptions): Promise<ExitCode> {
  const follower = new Follower(conninfo, options);
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => follower.stop());
  probeShutdownsUntilExit();
  await follower.run();
  return exitCodes.done;
}
