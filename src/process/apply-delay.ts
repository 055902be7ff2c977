/** The delay of a replica, as its configuration files have it. */
import { type FileEntry, lastValue } from './configuration-file.js';

export const applyDelaySetting = 'recovery_min_apply_delay';

/** Null if there is no delay. */
export function applyDelayIn(entries: readonly FileEntry[]): string | null {
  const value = lastValue(entries, applyDelaySetting) ?? '0';
  return /[1-9]/.test(value) ? value : null;
}
