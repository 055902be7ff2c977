/** Asks a server whether it has the module that pools need, and a pool whether it uses that module. */
import type pg from 'pg';
import { withKeywords } from '../../core/formats/conninfo.js';
import { queryWithTimeout, withClient } from '../client/connect.js';
import { pastCachedError } from './pool-path.js';

const answerMs = 4000;

/** Null without the module. */
export const moduleVersionSql = `current_setting('pg_keeper.gate_version', true)`;

/** `version` is pg_keeper.gate_version of a server. Version 7 is the first that knows pooled sessions. */
export const servesPools = (version: number | string | null | undefined): boolean => Number(version) >= 7;

export async function readModuleVersion(client: pg.Client): Promise<string | null> {
  return (await queryWithTimeout(client, `select ${moduleVersionSql} as version`, [], answerMs)).rows[0]
    .version;
}

/** Runs `work` in a session through the pool. `login` is the conninfo of its console. */
export function throughPool<T>(
  login: string,
  dbname: string,
  work: (client: pg.Client) => Promise<T>,
): Promise<T> {
  // This session sets nothing, as one on the console.
  const options = { applicationName: 'pgkeeper', connectTimeoutMs: answerMs, adminConsole: true };
  return pastCachedError(() => withClient(withKeywords(login, { dbname }), options, work));
}

/** The list with which the pool has marked this session. Empty if it has not. */
export async function readPoolMark(client: pg.Client): Promise<string> {
  const sql = `select current_setting('pg_keeper.pool', true) as mark`;
  return (await queryWithTimeout(client, sql, [], answerMs)).rows[0].mark ?? '';
}

export const trackedSetting = 'track_extra_parameters';

export const namesIn = (list: string): readonly string[] =>
  list
    .toLowerCase()
    .split(/[\s,]+/)
    .map((name) => name.replace(/^"(.+)"$/, '$1'))
    .filter(Boolean);

/** The list that a PgBouncer runs with, by its `settings`. Null unless it has the settings that carry a client's state. */
export function trackedIn(settings: ReadonlyMap<string, string>): string | null {
  const tracked = settings.get(trackedSetting) ?? '';
  return namesIn(tracked).includes('pgk.p0') ? tracked : null;
}

/** `mark` is the result of `readPoolMark`. */
export const isSameList = (tracked: string, mark: string): boolean =>
  namesIn(tracked).toSorted().join() === namesIn(mark).toSorted().join();
