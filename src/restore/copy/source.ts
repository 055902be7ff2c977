/** Where a copy comes from: the command that restores its backup, and what the node knows beside the repository. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { readIdentity } from '../../process/control-file.js';
import { dataOf, type RestoreCopy } from '../../process/copy/restore-copy.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { type NodeKnowledge, RestoreSource } from '../recovery/restore-source.js';
import type { Warnings } from '../recovery/warnings.js';
import type { ArchiveSource } from './master.js';
import type { CopyRequest } from './request.js';
import { checkRelocation } from './tablespaces.js';

export interface CopySource {
  readonly command: string;
  /** The command's name in messages. */
  readonly title: string;
  /** Null for a restore test, which must prove that a new host can restore. */
  readonly node: NodeKnowledge | null;
  readonly chooser: RestoreSource;
}

/**
 * The maps in pgBackRest's configuration lead to the node's own directories. No --process-max belongs here: it would
 * override the variable with which command.ts limits a scheduled test.
 */
const restoreOptions =
  '--pg1-path=%d --type=default --tablespace-map-all="$PGKEEPER_TABLESPACE_DIRECTORY" --reset-tablespace-map --reset-link-map --no-link-all restore';

export function planSource(
  request: CopyRequest,
  copy: RestoreCopy,
  archive: ArchiveSource,
  signal: AbortSignal,
  warnings: Warnings,
): CopySource {
  const { dataDirectory, tool } = request;
  const node = copy.isTest === true ? null : knowledgeOf(dataDirectory, archive);
  const systemIdentifier = readIdentity(dataDirectory).systemIdentifier ?? '';
  const chooser = new RestoreSource(request, {
    folder: dataOf(copy),
    signal,
    warnings,
    systemIdentifier,
    node,
  });
  if (tool.kind === 'pgbackrest')
    return { command: `${tool.call} ${restoreOptions}`, title: 'pgbackrest restore', node, chooser };
  const warning = checkRelocation(tool.command, dataDirectory, archive.tablespaces);
  if (warning !== null) warnings.add(warning);
  return { command: tool.command, title: tool.title, node, chooser };
}

function knowledgeOf(dataDirectory: string, { timeline, master, beforeXidMs }: ArchiveSource): NodeKnowledge {
  const folder = join(dataDirectory, 'pg_wal');
  const histories = readdirSync(folder)
    .filter((name) => /^[0-9A-F]{8}\.history$/.test(name))
    .map((name) => [Number.parseInt(name, 16), readFileOrEmpty(join(folder, name))] as const)
    .filter(([number]) => number <= timeline);
  return { timeline, isMasters: master !== null, histories: new Map(histories), beforeXidMs };
}
