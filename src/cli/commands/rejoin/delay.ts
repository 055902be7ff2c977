/** `pgkeeper rejoin` on a delayed replica: makes the server replay the WAL that its delay holds back. */

import { join } from 'node:path';
import { applyDelayIn, applyDelaySetting } from '../../../process/apply-delay.js';
import { changeConfiguration } from '../../../process/configuration-change.js';
import { lastValue, readConfigurationFile } from '../../../process/configuration-file.js';
import { findDataDirectory } from '../../../process/data-directory.js';
import { reloadBySignal } from '../../../process/reload.js';

/** Null if there is no delay, or if the configuration cannot be read. */
export function delayAt(dataDirectory: string): string | null {
  const directory = findDataDirectory(dataDirectory);
  return directory === null ? null : applyDelayIn(directory.contents.entries);
}

/**
 * Ends the delay until the next reload or restart. The file gets its value back at once, because the setting
 * is the only record of the delay, and the replay may take long or be interrupted.
 */
export async function suspendDelay(dataDirectory: string): Promise<void> {
  const file = join(dataDirectory, 'postgresql.auto.conf');
  const before = lastValue(readConfigurationFile(file).entries, applyDelaySetting) ?? null;
  const restore = (): void => changeConfiguration(file, { [applyDelaySetting]: before });
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  const interrupted = (signal: NodeJS.Signals): void => {
    restore();
    process.kill(process.pid, signal);
  };
  for (const signal of signals) process.once(signal, interrupted);
  try {
    changeConfiguration(file, { [applyDelaySetting]: '0' });
    await reloadBySignal(dataDirectory);
  } finally {
    restore();
    for (const signal of signals) process.off(signal, interrupted);
  }
}
