/**
 * Without synchronous replication a standby waits until the master's worker is silent on the voters (SPEC.md, I21). Can that be seen there?
 * Pure: a look and facts in, findings out.
 */
import { shownNameLength } from '../../core/worker-names.js';
import type { ClusterLook } from '../cluster-look.js';
import { type ServerFacts, settingOf } from './check-facts.js';
import { about, type Finding, finding } from './finding.js';

export function traceFindings({ registry }: ClusterLook, facts: readonly ServerFacts[]): readonly Finding[] {
  if (registry.syncWished > 0) return [];
  const names = registry.nodes.filter(({ kind }) => kind === 'node').map(({ name }) => name);
  return [...names.flatMap((name) => likeNameFindings(name, names)), ...facts.flatMap(trackingFindings)];
}

function likeNameFindings(name: string, names: readonly string[]): readonly Finding[] {
  const first = names.find((other) => other.slice(0, shownNameLength) === name.slice(0, shownNameLength));
  if (first === name) return [];
  return [
    about(
      'problem',
      name,
      'node_name',
      `its first ${shownNameLength} characters are those of ${first}: their workers pass for each other, and without synchronous replication neither may replace the other`,
      'remove this node and add it under a name that begins differently, or switch synchronous replication on',
    ),
  ];
}

function trackingFindings(facts: ServerFacts): readonly Finding[] {
  const topic = 'track_activities';
  if (settingOf(facts, topic) !== 'off') return [];
  return [
    finding(
      'warning',
      facts,
      topic,
      `${topic} is off: nobody sees when the master's worker last spoke here, so without synchronous replication a failover may take T + lease_ttl, also after a crash`,
      `ALTER SYSTEM SET ${topic} = on; SELECT pg_reload_conf();`,
    ),
  ];
}
