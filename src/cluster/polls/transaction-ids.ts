/** Whether a server has run out of transaction ids, and what keeps VACUUM from freeing them. */

/** Names and `prepared.gid` are quoted for SQL. */
export interface ExhaustedIds {
  /** The database with the oldest id. */
  readonly database: string;
  /** The oldest prepared transaction. */
  readonly prepared: { readonly gid: string; readonly database: string } | null;
}

/** PostgreSQL stops 3 million ids before a wraparound. */
const maxAge = 2 ** 31 - 1 - 3_000_000;

/** Selects an ExhaustedIds, or null. A standby knows only the ids that have written WAL, so it is not asked. */
export const exhaustedIdsSql = `(select json_build_object('database', quote_ident(datname), 'prepared',
      (select json_build_object('gid', quote_literal(gid), 'database', quote_ident(database)) from pg_prepared_xacts order by prepared limit 1))
    from pg_database where not pg_is_in_recovery() and datconnlimit <> -2 and greatest(age(datfrozenxid), mxid_age(datminmxid)) >= ${maxAge}
    order by age(datfrozenxid) desc limit 1)`;
