/** The commands that create or add a node refuse a major version of PostgreSQL that this release does not know. */
import type pg from 'pg';
import { serverMajorSql } from '../../core/formats/postgres-versions.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { refused } from '../../terminal/exit-codes.js';
import { unknownVersionText } from '../../text/unknown-version.js';

const timeoutMs = 10_000;

/** `subject` ends with its verb, as "the backup is of" does. */
export function refuseUnknownVersion(subject: string, major: number): void {
  const text = unknownVersionText(subject, major);
  if (text !== null) throw refused(text);
}

/** `server` names the server of the session. Call this first, because other queries may fail on such a version. */
export async function refuseUnknownServer(client: pg.Client, server: string): Promise<void> {
  const { rows } = await queryWithTimeout(client, `select ${serverMajorSql} as major`, [], timeoutMs);
  refuseUnknownVersion(`${server} runs`, (rows[0] as { readonly major: number }).major);
}
