/** Asks pgBackRest which backup a clone_command would restore, so that a useless one is not restored first. */
import { findPgBackRest, optionOf, repositoryCall } from '../archive/pgbackrest-call.js';
import { isInHistory, Repository } from '../archive/repository.js';
import { historyName } from '../archive/unarchived-timelines.js';
import type { CloneCommand, FillOptions } from './fill-options.js';
import { sourceHistory } from './timelines.js';

/** Nothing is broken: the cluster only needs a new backup, as after it was taken back in time. */
export class NoUsableBackup extends Error {}

/** With one of these options, pgBackRest may take another backup than the newest. */
const choosingOptions = ['set', 'target', 'repo-target-time'];

/** Does nothing for another tool. If the repository cannot be read, the command itself fails and says why. */
export async function refuseUselessRepository(
  { source, signal }: FillOptions,
  { text, environment = {} }: CloneCommand,
  folder: string,
): Promise<void> {
  const call = findPgBackRest(text, 'restore');
  if (call === null || choosingOptions.some((name) => optionOf(call, name) !== undefined)) return;
  const repository = new Repository(repositoryCall(call), folder, { environment, ...(signal && { signal }) });
  const backups = await repository.backups(null, Number(optionOf(call, 'repo')) || null).catch(() => null);
  if (backups === null) return;
  // Without --repo, pgBackRest restores from the first repository that has a backup.
  const repo = Math.min(...backups.map((one) => one.repo));
  const newest = backups.findLast((one) => one.repo === repo);
  if (newest === undefined) throw new NoUsableBackup("clone_command's repository has no backup yet");
  const history = await sourceHistory(source);
  if (newest.systemIdentifier !== history.systemIdentifier) {
    // After stanza-upgrade the catalogue names this cluster. Another cluster's repository is an error of the command.
    const catalogue = await repository.info().catch(() => '');
    if (!catalogue.includes(`"system-id":${history.systemIdentifier},`)) return;
    throw new NoUsableBackup("clone_command's repository has no backup of this version of PostgreSQL yet");
  }
  if (!isInHistory(newest, history))
    throw new NoUsableBackup(
      `clone_command would restore ${newest.label}, a backup of an abandoned timeline`,
    );
  if (newest.timeline === history.timeline) return;
  const histories = await repository.walFiles(newest, '').catch(() => null);
  if (histories?.has(historyName(history.timeline)) === false)
    throw new NoUsableBackup(
      `clone_command's repository has neither a backup nor WAL of the present timeline ${history.timeline}`,
    );
}
