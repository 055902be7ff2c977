/**
 * Files that a master keeps beside the history files of pgBackRest's archive, for a host that has no node to ask.
 * pgBackRest writes any file there, replaces it at the next push, and reads it back whatever the backups' options are.
 */
import { shellWord } from '../../text/shell-word.js';
import type { KnownNode } from '../known-nodes.js';
import { pushRecord } from './push-copy.js';
import type { Repository, StoredBackup } from './repository.js';

export const retentionName = 'pgkeeper-retention.conf';
export const nodesName = 'pgkeeper.nodes';

export function pushNodes(
  writer: Pick<Repository, 'run'>,
  dataDirectory: string,
  nodes: readonly KnownNode[],
): Promise<void> {
  return pushRecord(writer, dataDirectory, nodesName, `${JSON.stringify(nodes)}\n`);
}

/** After `stanza-upgrade` the archive has a new folder, and the earlier one will expire. */
export async function carryRetentionOver(
  repository: Repository,
  dataDirectory: string,
  { repo, archive }: StoredBackup,
): Promise<void> {
  const [, parent = '', id = '1'] = /^(.*)\/[\d.]+-(\d+)$/.exec(archive) ?? [];
  if (id === '1' || (await repository.list(repo, archive)).has(retentionName)) return;
  const folders = [...(await repository.list(repo, parent)).keys()];
  const earlier = folders.find((name) => name.endsWith(`-${Number(id) - 1}`));
  if (earlier === undefined || !(await repository.list(repo, `${parent}/${earlier}`)).has(retentionName))
    return;
  const path = shellWord(`${parent}/${earlier}/${retentionName}`);
  const text = await repository.run(`--repo=${repo} --log-level-stderr=error`, 'repo-get', path);
  await pushRecord(repository, dataDirectory, retentionName, text);
}
