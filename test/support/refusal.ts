/**
 * Captures all fields of a statement's error, so that tests can check its wording and search it for secrets.
 */
import assert from 'node:assert/strict';

export interface Refusal {
  /** SQLSTATE. */
  readonly code: string;
  readonly message: string;
  readonly hint: string;
  /** Everything a client could show: message, detail, hint, context, internal query. */
  readonly text: string;
}

interface ServerError {
  readonly message: string;
  readonly code?: string;
  readonly detail?: string;
  readonly hint?: string;
  readonly where?: string;
  readonly internalQuery?: string;
}

/** Fails if the statement succeeds, or if its error does not come from the server. */
export async function refusal(statement: Promise<unknown>): Promise<Refusal> {
  let found: ServerError | null = null;
  try {
    await statement;
  } catch (error) {
    found = error as ServerError;
  }
  assert.ok(found !== null, 'the statement was expected to be refused');
  const { code, message, detail, hint, where, internalQuery } = found;
  assert.ok(code !== undefined, `expected an error from the server, got ${String(found)}`);
  const text = [message, detail, hint, where, internalQuery].filter((part) => part !== undefined).join('\n');
  return { code, message, hint: hint ?? '', text };
}
