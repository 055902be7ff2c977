/** Keeps the file that the guard of restore_command tests in line with the server's role, and with read_archive. */
import { stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isUnguarded, noArchiveFile } from '../../core/formats/restore-command.js';
import { archiveDefaultFile, storedArchiveDefault } from '../../process/archive/archive-access.js';
import type { Disk } from '../../process/disk/disk.js';
import { makeFolderAsync, removeEntryAsync, replaceFileAsync } from '../../process/files/durable-async.js';
import { configuredSettings } from '../../process/start-configuration.js';
import type { Settings } from '../../settings/settings.js';

export interface ArchiveAccessOptions {
  readonly dataDirectory: string;
  readonly disk: Disk;
  readonly settings: () => Settings;
  /** False for a replica and a removed node. Null while the server is not registered. */
  readonly isNode: () => boolean | null;
}

export class ArchiveAccess {
  readonly #options: ArchiveAccessOptions;
  #readsByDefault: boolean;

  /** Call it before the worker starts. The worker's own files would pass for those of an earlier release. */
  constructor(options: ArchiveAccessOptions) {
    this.#options = options;
    this.#readsByDefault = storedArchiveDefault(options.dataDirectory);
  }

  /** The value of read_archive where it is not set. Once it is off, it stays off. */
  readsByDefault(): boolean {
    const { dataDirectory, settings } = this.#options;
    this.#readsByDefault &&=
      settings().readArchive !== false &&
      isUnguarded(configuredSettings(dataDirectory)('restore_command') ?? '');
    return this.#readsByDefault;
  }

  async run(): Promise<void> {
    const { dataDirectory, disk, settings, isNode } = this.#options;
    const byDefault = this.readsByDefault();
    await disk.updateFile(join(dataDirectory, archiveDefaultFile), byDefault ? 'on\n' : 'off\n');
    const file = join(dataDirectory, noArchiveFile);
    const isBlocked = (await stat(file).catch(() => null)) !== null;
    const mayRead = isNode() === false || (settings().readArchive ?? byDefault);
    if (mayRead && isBlocked) {
      await disk.write('data').done;
      await removeEntryAsync(file);
    } else if (!mayRead && !isBlocked && isNode() !== null) {
      await disk.write('data').done;
      await makeFolderAsync(dirname(file));
      await replaceFileAsync(file, '');
    }
  }
}
