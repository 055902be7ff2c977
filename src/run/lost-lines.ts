/** Puts back what a replaced file of the server has lost. In a container, nobody can be asked before the next start. */

import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { editFile, fileText, withBlock } from '../host/machine/marked-block.js';
import { settingLine } from '../process/configuration-change.js';
import { parseLine } from '../process/configuration-file.js';
import { findDataDirectory } from '../process/data-directory.js';
import { runSettingsName } from '../process/platform.js';
import { includeLine, isIncludeLine, setFileOf } from '../settings/cluster/set-file.js';
import { lossIn } from '../settings/lost-lines/on-host.js';

/** Returns a line for the log, or null. A single line that an operator has removed stays removed. */
export function restoreLostLines(dataDirectory: string): string | null {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null) return null;
  const { configFile } = directory;
  const { lines, isReplaced } = lossIn(directory);
  if (!isReplaced) return null;
  const block = lines.flatMap(({ name, value, isHidden }) => (isHidden ? [] : settingLine(name, value)));
  // The values of `pgkeeper set` override the block.
  const last = existsSync(setFileOf(configFile)) ? `${includeLine}\n` : '';
  editFile(configFile, (text) => {
    const others = text.split('\n').filter((line) => !isIncludeLine(parseLine(line)));
    return withBlock(others.join('\n'), block, 'bottom') + last;
  });
  return `${configFile} had lost ${lines.map(({ name }) => name).join(', ')}; these lines are back`;
}

/** Notices when the settings and rules that `pgkeeper run` has written leave the server's files. */
export class WrittenFiles {
  readonly #folder: string;
  #stamps = '';
  #parts: readonly string[] = [];

  constructor(folder: string) {
    this.#folder = folder;
    this.accept();
  }

  /** The files are now as `pgkeeper run` wants them. */
  accept(): void {
    [this.#stamps, this.#parts] = [this.#readStamps(), this.#readParts()];
  }

  /** True once after each change of the files. */
  hasChanged(): boolean {
    const before = this.#stamps;
    this.#stamps = this.#readStamps();
    return this.#stamps !== before;
  }

  lostParts(): readonly string[] {
    const present = this.#readParts();
    return this.#parts.filter((part) => !present.includes(part));
  }

  #readStamps(): string {
    return ['postgresql.conf', runSettingsName, 'pg_hba.conf', 'pg_ident.conf']
      .map((name) => statSync(join(this.#folder, name), { throwIfNoEntry: false })?.mtimeMs)
      .join();
  }

  #readParts(): readonly string[] {
    const linesOf = (name: string): readonly string[] => fileText(join(this.#folder, name)).split('\n');
    const isIncluded = linesOf('postgresql.conf').some((line) => parseLine(line)?.value === runSettingsName);
    return [
      ...(isIncluded && existsSync(join(this.#folder, runSettingsName)) ? [runSettingsName] : []),
      ...['pg_hba.conf', 'pg_ident.conf']
        .filter((name) => linesOf(name).includes('# BEGIN pgkeeper run'))
        .map((name) => `the lines of pgkeeper run in ${name}`),
    ];
  }
}
