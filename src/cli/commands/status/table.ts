/** The two layouts of `pgkeeper status`: one that fits a terminal, and a fixed one for scripts. Pure. */

import type { ClusterStatus, NodeStatus, ReplicaStatus } from '../../../cluster/diagnosis/cluster-status.js';
import { syncText } from '../../../cluster/polls/sync-set.js';
import { type Cell, formatBytes, tableLines } from '../../../terminal/output.js';
import { wrapped } from '../../../terminal/wrapped.js';
import { ageText, formatDuration } from '../../../text/duration.js';
import { parseState } from '../../../text/worker-state.js';

type Column<Row = NodeStatus> = readonly [heading: string, cell: (node: Row) => Cell];

function layOut<Row>(columns: readonly Column<Row>[], nodes: readonly Row[]): readonly string[] {
  return tableLines(
    columns.map(([heading]) => heading),
    nodes.map((node) => columns.map(([, cell]) => cell(node))),
  );
}

function lacksWorker({ reachable, worker, role }: NodeStatus): boolean {
  return reachable && !worker && role !== 'witness';
}

function sinceText({ since }: NodeStatus): string | null {
  return since === null ? null : ageText(Date.now() - Date.parse(since));
}

/** `noMaster` begins the line if no node acts as master. */
function headline(status: ClusterStatus, noMaster: string): string {
  const { quorum } = status;
  const master = status.nodes.find(({ name }) => name === status.master);
  // A master without a worker accepts writes until its lease and any permit have ended.
  const isUnattended = master?.role === 'master' && !master.worker;
  const isActing = master?.reachable === true && (parseState(master.state).role === 'master' || isUnattended);
  const lapse = status.without_lease === undefined ? '' : ' (no lease)';
  const who = isActing
    ? `master ${status.master}${isUnattended ? ' (no worker)' : lapse}`
    : `${noMaster} (last: ${status.master ?? 'none'})`;
  const unknown = Math.min(
    status.nodes.filter(({ reachable }) => !reachable).length,
    quorum.voters - quorum.held,
  );
  return `${who}   epoch ${status.epoch}   sync ${syncText(status.sync, status.sync_set)}${status.sync_mode === 'strict' ? ' (strict)' : ''}   votes held ${quorum.held} of ${quorum.voters}, ${quorum.needed} needed${unknown > 0 ? `, ${unknown} unknown` : ''}`;
}

/** The worker of such a standby is `standby:connected`, which would pass for health. */
const otherWalState = 'standby (WAL differs)';

function pipeState(node: NodeStatus): string {
  if (node.wal_differs) return otherWalState;
  if (node.disk !== null) return `${node.state} (disk ${node.disk})`;
  return lacksWorker(node) ? `${node.role} (no worker)` : node.state;
}

function zoneColumn({ nodes }: ClusterStatus, maxText: number): readonly Column[] {
  return nodes.some(({ zone }) => zone !== null)
    ? [['ZONE', ({ zone }) => zone && shortened(zone, maxText)]]
    : [];
}

const pipeColumns: readonly Column[] = [
  ['NODE', (node) => node.name],
  ['ROLE', (node) => node.role],
  ['STATE', pipeState],
  ['REACHABLE', (node) => node.reachable],
  ['NEXT', (node) => (node.is_nextmaster ? 'next' : null)],
  ['SYNC', (node) => (node.is_sync ? 'sync' : null)],
  ['TIMELINE', (node) => node.timeline],
  ['LSN', (node) => node.lsn],
  ['LAG', (node) => formatBytes(node.lag_bytes)],
  ['VOTE HELD BY', (node) => node.lease],
  ['SINCE', sinceText],
];

/** Scripts parse the first line and the table, so both must stay. A cluster name and zones are appended. */
export function pipeLines(status: ClusterStatus): readonly string[] {
  return [
    headline(status, 'no master to be seen') +
      (status.cluster_name === null ? '' : `   cluster ${status.cluster_name}`),
    '',
    ...layOut([...pipeColumns, ...zoneColumn(status, Number.POSITIVE_INFINITY)], status.nodes),
    ...replicaTable(status, null),
    ...status.warnings.map((text) => `! ${text}`),
  ];
}

/** Without a worker the state is `unreachable` even if the server answers, so the role is shown instead. */
function terminalState(node: NodeStatus): string {
  if (node.wal_differs) return otherWalState;
  if (lacksWorker(node)) return `${node.role} (no worker)`;
  return node.disk === null ? node.state : `${node.state} (disk ${node.disk})`;
}

/** The columns to drop, in this order, until the table fits. */
const optionalHeadings = ['LSN', 'SINCE', 'VOTE FOR', 'TL', 'UPSTREAM'];
/** Names and addresses are never shortened to less than this. */
const shortestText = 8;

function shortened(text: string, max: number): string {
  if (text.length <= max) return text;
  // Keep both ends: hosts often differ only in the first label or the port, and names in the last digit.
  const tail = Math.floor((max - 1) / 2);
  return `${text.slice(0, max - 1 - tail)}…${text.slice(-tail)}`;
}

function terminalColumns(status: ClusterStatus, maxText: number): readonly Column[] {
  const { asked } = status;
  return [
    ['NODE', ({ name }) => `${shortened(name, maxText)}${name === asked ? '*' : ''}`],
    ['ADDRESS', ({ address }) => address && shortened(address, maxText)],
    ...zoneColumn(status, maxText),
    ['STATE', terminalState],
    ['SYNC', (node) => node.sync_state],
    ['TL', (node) => node.timeline],
    ['LSN', (node) => node.lsn],
    ['LAG', (node) => formatBytes(node.lag_bytes)],
    ['VOTE FOR', (node) => node.lease && shortened(node.lease, maxText)],
    ['SINCE', sinceText],
  ];
}

function replicaState({ role, state, reachable, worker }: ReplicaStatus): string {
  if (role === 'promoted') return role;
  return reachable && !worker ? 'replica (no worker)' : state;
}

function replicaColumns(asked: string | null, maxText: number): readonly Column<ReplicaStatus>[] {
  return [
    ['REPLICA', ({ name }) => `${shortened(name, maxText)}${name === asked ? '*' : ''}`],
    ['ADDRESS', ({ address }) => address && shortened(address, maxText)],
    ['STATE', replicaState],
    ['UPSTREAM', ({ upstream }) => (upstream === null ? '(master)' : shortened(upstream, maxText))],
    ['FROM', ({ streams_from: sender }) => sender && shortened(sender, maxText)],
    ['TL', (replica) => replica.timeline],
    ['LSN', (replica) => replica.lsn],
    ['LAG', (replica) => formatBytes(replica.lag_bytes)],
    ['DELAY', ({ delay_ms: ms }) => (ms ? formatDuration(ms) : null)],
  ];
}

/** Replicas have a table of their own, so that no script takes them for nodes. */
function replicaTable({ replicas, asked }: ClusterStatus, width: number | null): readonly string[] {
  if (replicas.length === 0) return [];
  if (width === null) return ['', ...layOut(replicaColumns(null, Number.POSITIVE_INFINITY), replicas)];
  return ['', ...fittedTable((max) => replicaColumns(asked, max), replicas, width)];
}

/** Drops optional columns first, then shortens names and addresses. */
function fittedTable<Row>(
  columnsOf: (maxText: number) => readonly Column<Row>[],
  nodes: readonly Row[],
  width: number,
): readonly string[] {
  let dropped = 0;
  for (let maxText = width; ; ) {
    const hidden = optionalHeadings.slice(0, dropped);
    const columns = columnsOf(maxText).filter(([heading]) => !hidden.includes(heading));
    const lines = layOut(columns, nodes);
    if (lines.every((line) => line.length <= width)) return lines;
    if (dropped < optionalHeadings.length) dropped++;
    else if (maxText > shortestText) maxText--;
    else return lines;
  }
}

export function terminalLines(status: ClusterStatus, width: number): readonly string[] {
  const wrap = (text: string): string => wrapped(text, '  ', width);
  const gate = status.nodes.find(({ name }) => name === status.master)?.gate ?? null;
  const isAskedListed = [...status.nodes, ...status.replicas].some(({ name }) => name === status.asked);
  return [
    ...(status.cluster_name === null ? [] : [wrap(`cluster ${status.cluster_name}`)]),
    wrap(headline(status, 'no master')),
    wrap(`next master: ${status.would_promote ?? 'none (pgkeeper explain shows why)'}`),
    ...(status.commits_in_two_zones === true
      ? [wrap(`commits: in two zones${status.zone_mode === 'strict' ? ' (strict)' : ''}`)]
      : []),
    ...(gate === null ? [] : [wrap(`commit gate: ${gate}`)]),
    '',
    ...fittedTable((max) => terminalColumns(status, max), status.nodes, width),
    ...replicaTable(status, width),
    ...(isAskedListed ? ['* the node that was asked'] : []),
    ...status.warnings.map((text) => wrap(`! ${text}`)),
  ];
}
