/** Every node needs the extension dblink. RPMs have it in a separate package. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { libraryFolder, shareFolder } from '../../process/installation-folders.js';
import { type CommandFailure, refused } from '../../terminal/exit-codes.js';
import { serverPackages } from '../../text/server-packages.js';

export function missingDblink(binDirectory: string): CommandFailure {
  const command = serverPackages(binDirectory)?.contrib;
  return refused(`the extension dblink is not available for the PostgreSQL in ${binDirectory}`, [
    command === undefined
      ? "Install PostgreSQL's contrib package on every host. In a source tree: make -C contrib/dblink install"
      : `Install PostgreSQL's contrib package on every host: ${command}`,
  ]);
}

/** This needs no server. An installation whose folders cannot be found passes. */
export function refuseMissingDblink(binDirectory: string): void {
  const lacks = (folder: string | undefined, file: string): boolean =>
    folder !== undefined && !existsSync(join(folder, file));
  if (
    lacks(libraryFolder(binDirectory), 'dblink.so') ||
    lacks(shareFolder(binDirectory), 'extension/dblink.control')
  )
    throw missingDblink(binDirectory);
}
