/** Finds PostgreSQL settings that differ between nodes, and so would change with a failover. Pure. */

import { withoutGuard } from '../../../core/formats/restore-command.js';
import { standbyLimits } from '../../../process/standby-limits.js';
import { hasPassword, isNodeSpecific } from '../../../settings/cluster/names.js';
import { isDefaultKeepalive } from '../../../settings/keepalives.js';
import { shellWord } from '../../../terminal/command-advice.js';
import { withUnit } from '../../../text/setting-units.js';
import { noOpCommand } from '../../polls/master-health.js';
import type { ValueInForce } from '../../polls/server-facts.js';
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
  if (ordered.length < 2 || Object.keys(ordered[0]?.valuesInForce ?? {}).length === 0) return [];
  const found = driftingNames(ordered).flatMap((name) => driftOf(name, ordered) ?? []);
  return found.length > 0
    ? found
    : [about('ok', null, 'settings', "PostgreSQL's settings are the same on every node")];
}

/** The settings of the first server that have another value on one of the others. */
export function driftingNames(servers: readonly Omit<Server, 'inRecovery'>[]): readonly string[] {
  return Object.keys(servers[0]?.valuesInForce ?? {})
    .sort()
    .filter((name) => !isNodeSpecific(name) && !reportedElsewhere.includes(name))
    .filter((name) => driftOf(name, servers) !== null);
}

function driftOf(name: string, servers: readonly Omit<Server, 'inRecovery'>[]): Finding | null {
  // Values that were sized for each host differ on purpose.
  if (servers.every((server) => server.valuesInForce?.[name]?.isSized === true)) return null;
  const nodesByValue = new Map<string, string[]>();
  let isConfigured = false;
  for (const server of servers) {
    const found = server.valuesInForce?.[name];
    if (found === undefined) continue;
    // During a rolling upgrade, only some nodes have the default keepalives.
    isConfigured ||= found.isConfigured && !isDefaultKeepalive(name, found.value);
    const shown = withUnit(withoutGuard(found.value), found.unit);
    nodesByValue.set(shown, [...(nodesByValue.get(shown) ?? []), server.name]);
  }
  if (nodesByValue.size < 2 || !isConfigured) return null;
  const quoted = (value: string) => (hasPassword(value) ? 'a value with a password' : `'${value}'`);
  const list = [...nodesByValue]
    .map(([value, nodes]) => `${quoted(value)} on ${nodes.join(', ')}`)
    .join('; ');
  const isFit = ([value]: readonly [string, unknown]): boolean =>
    name !== 'archive_command' || !noOpCommand.test(value);
  const [first = '', [source] = []] = [...nodesByValue].find(isFit) ?? [...nodesByValue][0] ?? [];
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
      : `unless that is intended, give every node the value of ${source}${how}`,
  );
}
