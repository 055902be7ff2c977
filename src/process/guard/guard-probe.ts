/** Finds out from another process whether a guard runs. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isListening } from '../abstract-socket.js';
import { guardMeeting } from './guard-protocol.js';

/** Tests whether the guard accepts a connection, and sends nothing. Null if this user cannot find out. */
export async function guardAnswers(dataDirectory: string): Promise<boolean | null> {
  if (!existsSync(join(dataDirectory, 'pgkeeper.guard'))) return false;
  try {
    return await isListening(guardMeeting(dataDirectory).socket);
  } catch {
    return null;
  }
}
