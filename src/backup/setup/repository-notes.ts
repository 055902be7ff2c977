/** Names the repositories of this host's file that get no backups, or cannot be read. */
import { Repository } from '../../process/archive/repository.js';
import { adviceText, repositoryAdvice } from '../../process/archive/repository-advice.js';
import { environmentBeside, settingsOfServer } from '../../process/start-configuration.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { stanza } from './config-text.js';
import type { LocalHost } from './local-host.js';

/** For a node whose backups are on. The first repository is about to get its backup. */
export async function repositoryNotes({
  dataDirectory,
  serverConfig,
}: LocalHost): Promise<readonly string[]> {
  const environment = environmentBeside(serverConfig);
  const repository = new Repository(`pgbackrest --stanza=${stanza}`, dataDirectory, { environment });
  const backupCommand = settingsOfServer(dataDirectory).get('pg_keeper.backup_command') ?? '';
  try {
    return repositoryAdvice(await repository.info(), backupCommand)
      .filter(({ awaitsBackup }) => !awaitsBackup)
      .map(adviceText);
  } catch (error) {
    return [`pgBackRest's repositories cannot be read: ${maskedMessageOf(error)}`];
  }
}
