/** How the SQL functions record replicas in the cluster state. */
import type { Registry, Replica } from '../../../src/core/model/types.js';

/** Stores the list in the first node's entry, as registry_json() does. An upstream that is gone becomes null. */
export function withReplicas(row: Registry, list: readonly Replica[]): Registry {
  const known = new Set([...row.nodes, ...list].map(({ name }) => name));
  const replicas = list.map((one) => (known.has(one.upstream ?? '') ? one : { ...one, upstream: null }));
  const nodes = row.nodes.map(({ replicas: _, ...node }, i) =>
    i === 0 && replicas.length > 0 ? { ...node, replicas } : node,
  );
  return { ...row, nodes };
}

/** Whether `name` would stream from itself with that upstream. The SQL functions refuse that. */
export function isCycle(list: readonly Replica[], name: string, upstream: string | null): boolean {
  if (upstream === null) return false;
  return (
    upstream === name || isCycle(list, name, list.find((one) => one.name === upstream)?.upstream ?? null)
  );
}
