/**
 * `pgkeeper join` on a host with a node of the cluster whose backup has become the cluster to join.
 * Both clusters have one system identifier, so that node looks like a standby to adopt.
 */
import { isSameLogin } from '../../core/formats/login-demands.js';
import { isRunning } from '../../host/node/local-server.js';
import type { CloneTarget } from '../../host/standby/target.js';
import { lastValue } from '../../process/configuration-file.js';
import { isAncestorOf } from '../../process/copy/ancestor.js';
import { knownNodes } from '../../process/known-nodes.js';
import { refused } from '../../terminal/exit-codes.js';
import { isSupervised } from '../../terminal/supervisor.js';
import { isJoining } from './joining-mark.js';
import type { JoinSource } from './source.js';

/** The name of the node in this directory, if the registry that it has seen last is not that of `source`. */
function nameInOtherCluster({ dataDirectory, entries }: CloneTarget, source: JoinSource): string | null {
  const name = lastValue(entries, 'pg_keeper.node_name') ?? '';
  const [known, members] = [knownNodes(dataDirectory), [...source.nodes, ...source.replicas]];
  // A conninfo also names the password file, which is new after a restore.
  const isShared = known.some(({ conninfo }) =>
    members.some((member) => isSameLogin(member.conninfo, conninfo)),
  );
  // A copy has the file of its backup until its worker runs.
  return name === '' || known.length === 0 || isShared || isJoining(dataDirectory, name) ? null : name;
}

/** An adoption would take that node away from its cluster, or end as a standby that can never stream. */
export async function refuseNodeOfOtherCluster(target: CloneTarget, source: JoinSource): Promise<void> {
  const { dataDirectory } = target;
  // `run` replaces such data by itself, once the adoption has proved that they cannot stream.
  const name = isSupervised() ? null : nameInOtherCluster(target, source);
  if (name === null) return;
  const streaming = 'select from pg_stat_replication where application_name = $1';
  if ((await source.session.client.query(streaming, [name])).rows.length > 0) return;
  const what = `the node ${name} of another cluster, such as the one before a restore; nothing was changed`;
  if (isRunning(dataDirectory))
    throw refused(`${dataDirectory} holds the running server of ${what}`, [
      'If that cluster is still in use, leave this node alone, and join with another host or directory.',
      'Otherwise stop all of its nodes first, and then run this again with --force: docs/go-back-in-time.md',
    ]);
  if (!(await isAncestorOf(dataDirectory, source.session.conninfo)))
    throw refused(`${dataDirectory} holds ${what}`, [
      'To replace that node by a copy, add --force. Its data is then moved aside, not deleted.',
    ]);
}
