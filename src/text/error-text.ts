/** The message of a thrown value. */
import { maskConninfo } from '../core/formats/conninfo.js';

/** The result is not masked, and may contain a user's input. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** The message with passwords masked. Use it for any error that may quote a conninfo. */
export function maskedMessageOf(error: unknown): string {
  return maskConninfo(messageOf(error));
}
