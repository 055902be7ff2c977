/** Collects the errors of queries that a command can go on without, so that none passes for a good answer. */
import { classifyFailure, sqlStateOf } from '../../postgres/client/failure.js';

export interface Unread {
  readonly what: string;
  readonly error: string;
}

/** A missing right, and a table or schema that an older registry lacks. Both have findings of their own. */
const reportedElsewhere: readonly unknown[] = ['42501', '42P01', '3F000'];

/** A handler for `catch` that records the error in `unread`, and gives `fallback`. */
export function recordIn<T>(unread: Unread[], what: string, fallback: T): (error: unknown) => T {
  return (error) => {
    if (!reportedElsewhere.includes(sqlStateOf(error)))
      unread.push({ what, error: classifyFailure(error).message });
    return fallback;
  };
}
