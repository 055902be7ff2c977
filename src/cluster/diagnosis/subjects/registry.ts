/**
 * Checks that node_info matches the cluster state, on which the workers decide. They differ after an edit
 * that the trigger missed or allowed. Pure.
 */
import {
  type ForeignRows,
  foreignRowsFix,
  foreignRowsText,
} from '../../../postgres/registry/foreign-rows.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { about, type Finding, problemOf } from '../finding.js';

const edit = 'SET pg_keeper.edit_node_info = on;';

export function registryFindings({ registry, registered }: ClusterPoll): readonly Finding[] {
  const { master } = registry;
  const nodes = registry.nodes.filter(({ kind }) => kind === 'node');
  const found: Finding[] = [];
  const wrong = registered.filter((row) => row.is_master !== (row.name === master));
  if (wrong.length > 0) {
    const marked = registered.filter((row) => row.is_master).map(({ name }) => name);
    const quoted = `'${(master ?? '').replaceAll("'", "''")}'`;
    found.push(
      problemOf(
        'none',
        null,
        'registry',
        `pgkeeper.node_info has is_master at ${marked.join(', ') || 'no node'}, but the master of epoch ${registry.epoch} is ${master ?? 'nobody'}: functions and views that read it give wrong results`,
        `on the master: ${edit} UPDATE pgkeeper.node_info SET is_master = false WHERE is_master AND name <> ${quoted}; UPDATE pgkeeper.node_info SET is_master = true WHERE name = ${quoted};`,
      ),
    );
  }
  if (master !== null && !registered.some(({ name }) => name === master))
    found.push(
      problemOf(
        'none',
        master,
        'registry',
        'is the master, and is not in pgkeeper.node_info',
        `on the master, with a conninfo that leads to it: ${edit} INSERT INTO pgkeeper.node_info (name, conninfo, is_master) VALUES (...);`,
      ),
    );
  const has = (
    list: readonly { readonly name: string; readonly seqno: number }[],
    name: string,
    seqno: number,
  ) => list.some((one) => one.name === name && one.seqno === seqno);
  const unknown = registered.filter(({ name, seqno }) => !has(nodes, name, seqno)).map(({ name }) => name);
  const stale = nodes.filter(({ name, seqno }) => !has(registered, name, seqno)).map(({ name }) => name);
  const parts = [
    ...(unknown.length === 0 ? [] : [`${unknown.join(', ')} in node_info only`]),
    ...(stale.length === 0 ? [] : [`${stale.join(', ')} in cluster_state only`]),
  ];
  if (parts.length > 0)
    found.push(
      problemOf(
        'none',
        null,
        'registry',
        `the workers use the copy of node_info in cluster_state, and the two differ: ${parts.join('; ')}`,
        'on the master, once the rows of pgkeeper.node_info are right: UPDATE pgkeeper.cluster_state SET nodes = pgkeeper.registry_json();',
      ),
    );
  return found.length > 0
    ? found
    : [about('ok', null, 'registry', 'pgkeeper.node_info matches the cluster state')];
}

export function foreignRowFindings(found: ForeignRows | null): readonly Finding[] {
  return found === null
    ? []
    : [about('warning', null, 'foreign rows', foreignRowsText(found), foreignRowsFix)];
}
