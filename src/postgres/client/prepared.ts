/**
 * Prepares the long queries that a session repeats. Parsing and planning a poll costs the server several times as much
 * as running it.
 */
import type pg from 'pg';

const shortest = 400;
/** A query whose text varies must not fill the server's memory. */
const maxStatements = 30;

/** The statement names of each session, by text. */
const sessions = new WeakMap<pg.Client, Map<string, string>>();

/** Only for a direct connection: a pooler may send the next query to another backend. */
export function preparesQueries(client: pg.Client): pg.Client {
  if (!sessions.has(client)) sessions.set(client, new Map());
  return client;
}

/** The name under which this query is prepared, or undefined if it is not to be. */
export function statementName(client: pg.Client, text: string): string | undefined {
  const names = sessions.get(client);
  if (names === undefined || text.length < shortest) return undefined;
  const isOneQuery = (): boolean => /^\s*(select|with)\b/.test(text) && !text.includes(';');
  if (!names.has(text) && names.size < maxStatements && isOneQuery())
    names.set(text, `repeated_${names.size}`);
  return names.get(text);
}
