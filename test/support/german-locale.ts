/** A German locale for servers that the test starts later, without a change to the machine. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';

export const german = 'de_DE.UTF-8';

/** Compiles the locale into `folder`. False if this machine lacks its sources. */
export function makeGermanLocale(folder: string): boolean {
  process.env['LOCPATH'] = folder;
  return spawnSync('localedef', ['-i', 'de_DE', '-f', 'UTF-8', join(folder, german)]).status === 0;
}
