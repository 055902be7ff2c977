/** Fixtures for unit tests of the role checks: the core's state on one node of three, and its view. */

import { answered } from '../../src/cluster/polls/cluster-poll.js';
import { newMaster } from '../../src/core/election/new-master.js';
import { newKeeper, newLink } from '../../src/core/model/new-keeper.js';
import type { Keeper } from '../../src/core/model/state.js';
import type { Registry } from '../../src/core/model/types.js';
import { step } from '../../src/core/step.js';
import { clusterOf, type NodeChanges } from './cluster-polls.js';
import { settingsOfN1 } from './core-state.js';

/** The time of the keeper's last step, and of its last renewals and polls. */
export const stepAt = 100_000;

/** The keeper of `name` in a settled cluster whose master is n1. */
export function keeperOf(
  name: string,
  changes: Readonly<Record<string, NodeChanges>> = {},
  of: Partial<Registry> = {},
): Keeper {
  const cluster = clusterOf(changes, { syncWish: 'ANY 1 (n2, n3)', ...of });
  const k = newKeeper({ ...settingsOfN1, name }, 0);
  k.registry = cluster.registry;
  if (name === 'n1') k.role = newMaster(k, null, undefined);
  k.now = stepAt;
  for (const node of cluster.nodes) {
    const link = k.links.get(node.voter.name) ?? newLink(node.voter.name, 0);
    k.links.set(link.voter, link);
    link.observation = answered(node)?.observation ?? null;
    if (link.observation === null) continue;
    const vote = { renewedAt: stepAt, grantedAt: 0, ttlMs: k.settings.leaseTtlMs, resigned: [] };
    Object.assign(link, {
      session: 'open',
      observedAt: stepAt,
      lastAlive: stepAt,
      vote: name === 'n1' ? vote : null,
    });
  }
  k.linksMatch = k.registry;
  k.freshness.walAt = stepAt;
  if (name !== 'n1') step(k, { kind: 'wake' }, stepAt);
  return k;
}
