/** Finds PostgreSQL settings that differ between nodes, and so would change with a failover. Pure. */

import { standbyLimits } from '../../../process/standby-limits.js';
import { differsByNature, hasPassword } from '../../../settings/cluster/names.js';
import { withUnit } from '../../../text/setting-units.js';
import type { ValueInForce } from '../../cluster/server-facts.js';
import { shellWord } from '../../terminal/command-advice.js';
import { about, type Finding } from '../finding.js';

interface Server {
  readonly name: string;
  readonly inRecovery: boolean;
  readonly valuesInForce?: Readonly<Record<string, ValueInForce>>;
}

/** limits.ts reports these, with the order in which to change them. */
const reportedElsewhere: readonly string[] = standbyLimits;

export function driftFindings(servers: readonly Server[]): readonly Finding[] {
  // The master comes first, so that the fix proposes its value.
  const ordered = [...servers].sort((a, b) => Number(a.inRecovery) - Number(b.inRecovery));
  const names = Object.keys(ordered[0]?.valuesInForce ?? {}).sort();
  if (ordered.length < 2 || names.length === 0) return [];
  const found = names
    .filter((name) => !differsByNature(name) && !reportedElsewhere.includes(name))
    .flatMap((name) => driftOf(name, ordered) ?? []);
  return found.length > 0
    ? found
    : [about('ok', null, 'settings', "PostgreSQL's settings are the same on every node")];
}

function driftOf(name: string, servers: readonly Server[]): Finding | null {
  const nodesByValue = new Map<string, string[]>();
  let isConfigured = false;
  for (const server of servers) {
    const found = server.valuesInForce?.[name];
    if (found === undefined) continue;
    isConfigured ||= found.isConfigured;
    const shown = withUnit(found.value, found.unit);
    nodesByValue.set(shown, [...(nodesByValue.get(shown) ?? []), server.name]);
  }
  if (nodesByValue.size < 2 || !isConfigured) return null;
  const quoted = (value: string) => (hasPassword(value) ? 'a value with a password' : `'${value}'`);
  const list = [...nodesByValue]
    .map(([value, nodes]) => `${quoted(value)} on ${nodes.join(', ')}`)
    .join('; ');
  const [first = ''] = nodesByValue.keys();
  const how = hasPassword(first)
    ? ' in its postgresql.conf'
    : `:\npgkeeper set ${shellWord(`${name}=${first}`)}`;
  const pending = servers.filter((server) => server.valuesInForce?.[name]?.pendingRestart === true);
  return about(
    'warning',
    null,
    name,
    `${name} differs between the nodes, so a failover can change it: ${list}`,
    pending.length > 0
      ? `a new value waits for a restart of ${pending.map((server) => server.name).join(', ')}:\npgkeeper restart --pending`
      : `unless that is intended, give every node the value of ${servers[0]?.name}${how}`,
  );
}
