/** Finds a host that archives with pgBackRest and lacks its file. A standby would notice that only as master. */

import { type Finding, faultAbout } from '../../cluster/diagnosis/finding.js';
import { ownerFor } from '../../host/machine/owner.js';
import { readDataDirectory } from '../../process/data-directory.js';
import { postmasterEnvironment } from '../../process/postmaster.js';
import { settingsOfServer } from '../../process/start-configuration.js';
import { readHostConfig } from '../setup/config-file.js';
import { originOf } from '../setup/config-text.js';
import { archives, setupLine } from '../setup/settings.js';

export async function backupFileFindings(node: string, dataDirectory: string): Promise<readonly Finding[]> {
  if (!archives({ settings: Object.fromEntries(settingsOfServer(dataDirectory)) })) return [];
  const { configFile } = readDataDirectory(dataDirectory);
  const { path, text, isChosen, additions } = readHostConfig(configFile, ownerFor(dataDirectory));
  if (originOf(text) !== 'unused' || additions.length > 0) return [];
  // A container, or the server's unit, may configure pgBackRest with variables.
  const variables = Object.keys(await postmasterEnvironment(dataDirectory));
  if (!isChosen && variables.some((name) => name.startsWith('PGBACKREST_'))) return [];
  const fact = `${path} ${text === null ? 'is missing' : 'names no repository'}, so this server cannot archive its WAL as master`;
  return [
    faultAbout(
      node,
      'pgBackRest',
      fact,
      `as root on that host, with the directory or the S3 options of the other hosts: ${setupLine(null)}`,
    ),
  ];
}
