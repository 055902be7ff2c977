/**
 * Reads the last list of nodes out of pgBackRest's repository, without a restore. That list also has the nodes that
 * joined after an earlier target. Masters keep it in the archive. Before release 0.10.0, only the backups had it.
 */
import { findPgBackRest, optionOf, repositoryCall } from '../../process/archive/pgbackrest-call.js';
import { nodesName } from '../../process/archive/records.js';
import { Repository } from '../../process/archive/repository.js';
import type { KnownNode } from '../../process/known-nodes.js';
import { shellWord } from '../../text/shell-word.js';
import { type BackupCommand, environmentOf, withValues } from './backup-command.js';

export interface BackupNodes {
  readonly systemIdentifier: string;
  readonly nodes: readonly KnownNode[];
}

/** By the ending that pgBackRest's compress-type gives a file. */
const decompressors: Readonly<Record<string, string>> = {
  '': 'cat',
  '.gz': 'gzip -dc',
  '.bz2': 'bzip2 -dc',
  '.lz4': 'lz4 -dc',
  '.zst': 'zstd -dc',
};

/** Null for another tool. `folder` must exist. */
export async function readBackupNodes(command: BackupCommand, folder: string): Promise<BackupNodes | null> {
  const call = findPgBackRest(withValues(command, folder).replaceAll('%', '%%'), 'restore');
  if (call === null) return null;
  const repository = new Repository(repositoryCall(call), folder, {
    environment: environmentOf(command, folder),
  });
  const backups = await repository.backups(null, Number(optionOf(call, 'repo')) || null);
  const newest = backups.at(-1);
  if (newest === undefined) return null;
  const { systemIdentifier } = newest;
  // A later backup of a set has only the files that have changed.
  const set = backups.filter(({ label }) => label.split('_')[0] === newest.label.split('_')[0]);
  const folders = set
    .toReversed()
    .map(({ repo, archive, label }) => [repo, `backup/${archive.split('/')[1]}/${label}/pg_data`] as const);
  for (const [repo, path] of [[newest.repo, newest.archive] as const, ...folders]) {
    const names = await repository.list(repo, path);
    for (const [ending, program] of Object.entries(decompressors)) {
      const name = `${nodesName}${ending}`;
      if (!names.has(name)) continue;
      const text = await repository.run(
        `--repo=${repo}`,
        'repo-get',
        `${shellWord(`${path}/${name}`)} | ${program}`,
      );
      return { systemIdentifier, nodes: JSON.parse(/^\[.*\]$/m.exec(text)?.[0] ?? '[]') as KnownNode[] };
    }
  }
  return { systemIdentifier, nodes: [] };
}
