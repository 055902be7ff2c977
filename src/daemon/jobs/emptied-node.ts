/** A node whose data directory an operator has emptied beside its running worker. Only `join` can set it up again. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { withKeywords } from '../../core/formats/conninfo.js';
import { replicaAsServer, replicaNamed } from '../../core/model/replicas.js';
import type { Registry } from '../../core/model/types.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { readUnfinished } from '../../process/copy/unfinished-data.js';
import { howTo, type Platform } from '../../text/platform-advice.js';
import { shellWord } from '../../text/shell-word.js';

export interface LocalNode {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly platform: Platform;
}

export function isEmptied(dataDirectory: string): boolean {
  return !existsSync(join(dataDirectory, 'PG_VERSION')) && readUnfinished(dataDirectory) === null;
}

export function howToJoinAgain(
  registry: Registry,
  { nodeName: node, dataDirectory, platform }: LocalNode,
): string {
  if (platform === 'run') return `${howTo('restart-worker', platform)}, which then copies the master`;
  const conninfoOf = (name: string): string =>
    (registry.nodes.find((one) => one.name === name) ?? replicaAsServer(registry, name))?.conninfo ?? '';
  const master = conninfoOf(registry.master ?? '');
  const isReplica = replicaNamed(registry, node) !== undefined;
  const { calledHost, port } = parseTarget(conninfoOf(node));
  const command = [
    ...['pgkeeper', 'join', '--from', withKeywords(master, { password: null, sslpassword: null })],
    ...['-D', dataDirectory, '--name', node, '--host', calledHost, '--port', String(port), '--force'],
    ...(isReplica ? ['--replica'] : []),
    ...(platform === 'manual' ? ['--no-service'] : []),
  ];
  const lost = isReplica
    ? 'its own settings, a linked pg_wal and any --delay'
    : 'its own settings and a linked pg_wal';
  return `${lost} must be set up again. Stop its worker (${howTo('stop-worker', platform)}), empty any tablespaces, and run on its host: ${command.map(shellWord).join(' ')}`;
}
