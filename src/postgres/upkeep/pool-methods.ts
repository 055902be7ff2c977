/**
 * Decides how a pool of pgkeeper may ask for its admin's password. PgBouncer has one method for all clients. So it asks
 * for MD5 where a client rule takes MD5, and otherwise for SCRAM.
 */
import type pg from 'pg';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { noPlainPassword } from '../../core/formats/login-demands.js';
import { queryWithTimeout } from '../client/connect.js';

/** It stays true, because a pool follows a change of the rules only later. */
let mayAskForMd5 = false;

const mayReadSql = `select where has_table_privilege('pg_catalog.pg_hba_file_rules', 'select')
  and has_function_privilege('pg_catalog.pg_hba_file_rules()', 'execute')`;
const md5Sql = `select from pg_hba_file_rules where type <> 'local' and auth_method in ('md5', 'password')`;

/** Call it wherever the pools' password is read. */
export async function learnPoolMethods(client: pg.Client, timeoutMs: number): Promise<void> {
  const finds = async (sql: string): Promise<boolean> =>
    (await queryWithTimeout(client, sql, [], timeoutMs)).rows.length > 0;
  if (!mayAskForMd5 && (!(await finds(mayReadSql)) || (await finds(md5Sql)))) mayAskForMd5 = true;
}

export const noClearText = '!password';

/** The methods that the conninfo names stay. */
export function withPoolMethods(conninfo: string): string {
  const methods = keywordOf(conninfo, 'require_auth') ?? (mayAskForMd5 ? noClearText : noPlainPassword);
  return withKeywords(conninfo, { require_auth: methods });
}
