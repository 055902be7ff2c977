/** Finds synchronous replication that is weaker than the cluster was told to keep it. Pure. */

import { asksEnough } from '../../../core/replication/altered-names.js';
import { autoList, resolveDesiredSync } from '../../../core/replication/sync-plan.js';
import { counted } from '../../../terminal/output.js';
import { shellWord } from '../../../text/shell-word.js';
import { answerOf, type ClusterPoll, settingsOfNode } from '../../polls/cluster-poll.js';
import type { Answered } from '../../polls/server-poll.js';
import { condition, type Finding, findingOf } from '../finding.js';

const weakened = condition('sync-weakened', 'problem', 'sync', 'none', ['status', 'check', 'explain']);

/** What the master's configuration asks for. */
interface ConfiguredSync {
  readonly needed: number;
  /** The setting that says so, as `pgkeeper set` takes it. */
  readonly name: string;
  readonly value: string;
}

export function weakenedSyncFindings(cluster: ClusterPoll): readonly Finding[] {
  const { master } = cluster.registry;
  const poll = answerOf(cluster, master);
  if (master === null || poll === null || poll.observation.inRecovery) return [];
  return [unenforced(master, poll) ?? belowConfiguration(cluster, master, poll) ?? []].flat();
}

/** A running worker corrects this at its next poll. */
function unenforced(master: string, { observation }: Answered): Finding | null {
  const { registry, names } = observation;
  if (registry?.master !== master || asksEnough(observation, registry.syncNeeded, registry.syncMembers))
    return null;
  return findingOf(
    weakened,
    master,
    `${master} has synchronous_standby_names = '${names}', but a failover relies on each commit being on ${registry.syncNeeded} of ${registry.syncMembers.join(', ')}`,
    `the worker of ${master} puts its value back; if this lasts, start that worker, or read its log`,
  );
}

function belowConfiguration(cluster: ClusterPoll, master: string, poll: Answered): Finding | null {
  const { syncWished } = cluster.registry;
  const configured = configuredSync(cluster, master, poll);
  if (configured === null || syncWished >= configured.needed) return null;
  const { name, value, needed } = configured;
  const isOff = syncWished === 0;
  const state = isOff
    ? 'synchronous replication is off'
    : `commits wait for ${counted(syncWished, 'standby', 'standbys')}`;
  // Without a line in postgresql.auto.conf, the worker is probably about to turn sync on for the first time.
  const level = isOff && poll.hasAlteredNames === true ? 'problem' : 'warning';
  return findingOf(
    { ...weakened, level },
    master,
    `${state}, although ${name} = '${value}' on ${master} asks for ${counted(needed, 'standby', 'standbys')}: a failover can lose acknowledged commits`,
    `run pgkeeper set ${shellWord(`${name}=${value}`)}, which also undoes an ALTER SYSTEM SET synchronous_standby_names; if the present state is intended, store it with pgkeeper set ${shellWord(`synchronous_standby_names=${cluster.registry.syncWish}`)}`,
  );
}

function configuredSync({ registry }: ClusterPoll, master: string, poll: Answered): ConfiguredSync | null {
  const { configuredNames } = poll;
  if (configuredNames === undefined) return null;
  const isAuto = configuredNames === null && settingsOfNode(poll, master).settings?.autoSync === true;
  const text = isAuto ? autoList(registry, master) : (configuredNames ?? '');
  const desired = resolveDesiredSync(text, master, null, registry.nodes);
  const votes = (name: string): boolean => registry.voters.some((voter) => voter.name === name);
  if (desired.kind !== 'desired-sync' || !desired.members.some(votes)) return null;
  const [name, value] = isAuto ? ['pg_keeper.auto_sync', 'on'] : ['synchronous_standby_names', text];
  return { needed: desired.needed, name, value };
}
