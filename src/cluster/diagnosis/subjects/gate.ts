/** The commit gate of each node. Pure. */

import type { Observation } from '../../../core/model/types.js';
import { shellWord } from '../../../terminal/command-advice.js';
import { answered, type ClusterPoll, syncOf } from '../../polls/cluster-poll.js';
import { nodeNamesOf } from '../../polls/zones.js';
import { about, condition, type Finding, findingOf } from '../finding.js';

const topic = 'commit gate';
/** The first value of pg_keeper.gate_version without a known fault. */
const soundGateVersion = 7;

function nodesOf({ nodes }: ClusterPoll): readonly (readonly [name: string, seen: Observation])[] {
  return nodes.flatMap((node) => {
    const seen = answered(node)?.observation;
    return node.voter.kind === 'node' && seen !== undefined ? [[node.voter.name, seen] as const] : [];
  });
}

/** Gates that refuse commits, or that protect nothing. A standby's gate is closed, and that is normal. */
function gateTroubles(cluster: ClusterPoll): readonly Finding[] {
  const { voters } = cluster.registry;
  return nodesOf(cluster).flatMap(([name, { gate, inRecovery }]) => {
    const trouble = (level: Finding['level'], text: string, fix: string): readonly Finding[] => [
      findingOf(
        condition(`gate-${gate?.state}`, level, topic, 'none'),
        name,
        `the commit gate of ${name} is ${text}`,
        fix,
      ),
    ];
    if (gate?.state === 'closed' && !inRecovery)
      return trouble(
        'problem',
        'closed, so it refuses commits',
        `start its worker, which needs a majority of the votes. If you are sure that no other server is the master, run on ${name}: ALTER SYSTEM SET pg_keeper.gate = off; SELECT pg_reload_conf();`,
      );
    if (gate?.state === 'off')
      return trouble(
        'warning',
        'off, so it can acknowledge commits without a lease',
        'to switch it on, run: pgkeeper set pg_keeper.gate=on',
      );
    if (gate?.state === 'unarmed' && voters.length > 1 && voters.some((voter) => voter.name === name))
      return trouble(
        'warning',
        'not armed, so it can acknowledge commits without a lease',
        'start its worker. If it runs, its log says why',
      );
    return [];
  });
}

/** A server keeps the module that it loaded at its start, also after an upgrade of pgkeeper. */
function olderGates({ nodes }: ClusterPoll): readonly Finding[] {
  return nodes.flatMap((node) => {
    const { name, kind } = node.voter;
    if (kind !== 'node' || (answered(node)?.gateVersion ?? soundGateVersion) >= soundGateVersion) return [];
    return findingOf(
      condition('gate-outdated', 'warning', topic, 'none'),
      name,
      `${name} has loaded the commit gate of an older release, so a standby can count twice, or replay the WAL of two masters with one timeline number, and any role can read pgkeeper's hooks`,
      `install the pg_keeper.so of this release there, and run: pgkeeper restart ${shellWord(name)}`,
    );
  });
}

function missingGate({ registry }: ClusterPoll): Finding {
  if (nodeNamesOf(registry).length < 2) return about('ok', null, topic, 'a single node needs no commit gate');
  if (syncOf(registry) === 'on')
    return about(
      'warning',
      null,
      topic,
      'without the commit gate, more faults can lose a commit: docs/gate.md',
    );
  return about(
    'warning',
    null,
    topic,
    'commits wait for no standby, and no node has the commit gate: a master whose host is overloaded or suspended can be killed too late, and acknowledge commits beside its successor',
    'load the commit gate (docs/gate.md), or keep a synchronous standby',
  );
}

export function gateFindings(cluster: ClusterPoll): readonly Finding[] {
  const nodes = nodesOf(cluster);
  const having = nodes.filter(([, { gate }]) => gate !== undefined).map(([name]) => name);
  const lacking = nodes.map(([name]) => name).filter((name) => !having.includes(name));
  if (having.length === 0) return [missingGate(cluster)];
  const troubles = [...gateTroubles(cluster), ...olderGates(cluster)];
  if (lacking.length === 0)
    return troubles.length > 0
      ? troubles
      : [about('ok', null, topic, `${having.join(', ')}: the commit gate is loaded`)];
  const text = `the commit gate is loaded on ${having.join(', ')}, but not on ${lacking.join(', ')}; it protects only while a node that has it is the master`;
  const fix = `install pg_keeper.so on ${lacking.join(', ')}, and add pg_keeper to the list with pgkeeper set shared_preload_libraries=LIST; then pgkeeper restart --pending`;
  return [...troubles, about('warning', null, topic, text, fix)];
}
