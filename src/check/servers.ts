/** Checks the prerequisites of each server, and who may read and write the registry. */

import type { Session } from '../cluster/connection/session.js';
import { type Finding, problemOf } from '../cluster/diagnosis/finding.js';
import { conninfoFindings } from '../cluster/diagnosis/prerequisites/conninfos.js';
import { roleFindings } from '../cluster/diagnosis/prerequisites/role.js';
import { findingsOfServer } from '../cluster/diagnosis/prerequisites/server.js';
import { writerFindings } from '../cluster/diagnosis/prerequisites/writers.js';
import { leftSlotFindings } from '../cluster/diagnosis/subjects/frozen-slots.js';
import type { ClusterPoll } from '../cluster/polls/cluster-poll.js';
import { tryLogicalPoll } from '../cluster/polls/logical-poll.js';
import { recordIn, type UnreadFact } from '../cluster/polls/read-failure.js';
import { conninfoReaders, type ServerContext, type ServerFacts } from '../cluster/polls/server-facts.js';
import { pollWriters } from '../cluster/polls/writers.js';
import { keywordOf } from '../core/formats/conninfo.js';
import type { LoadedSettings } from '../settings/load.js';
import { programVersion } from '../terminal/version.js';

/** The server that this command is connected to. */
export interface Local {
  readonly session: Session;
  readonly settings: LoadedSettings;
  readonly facts: ServerFacts;
  /** Null if the server runs on another host. */
  readonly postmaster: number | null;
  readonly unread: UnreadFact[];
}

export async function serverFindings(
  { session, settings, facts: local, unread }: Local,
  cluster: ClusterPoll | null,
  servers: readonly ServerFacts[],
): Promise<readonly Finding[]> {
  const nodes = cluster?.registry.nodes ?? [];
  const registered = new Map(nodes.map((node) => [node.name, node.conninfo]));
  const master = servers.find((facts) => !facts.inRecovery);
  const replicas = (cluster?.replicas ?? []).map(({ voter }) => voter.name);
  const context = (facts: ServerFacts): ServerContext => ({
    ...contextOf(facts, session, registered, master),
    replicas: replicas.length,
    witnesses: nodes.filter(({ kind, name }) => kind === 'witness' && name !== facts.name).length,
  });
  const isReplica = replicas.includes(local.name);
  const masterSlots = master?.slots.map(({ name }) => name) ?? [];
  return [
    ...servers.flatMap((facts) => findingsOfServer(facts, context(facts))),
    ...(isReplica
      ? []
      : [
          ...ownFindings(local, servers, context(local)).map(withoutEffect),
          ...unknownNameFindings(settings, registered),
        ]),
    ...(isReplica || registered.has(local.name)
      ? []
      : leftSlotFindings(local.name, await tryLogicalPoll(session.client), masterSlots)),
    ...conninfoFindings(
      nodes,
      await conninfoReaders(session.client).catch(
        recordIn(unread, local.name, 'the readers of the registry', []),
      ),
    ),
    ...writerFindings(
      nodes,
      await pollWriters(session.client, local.versionNum).catch(
        recordIn(unread, local.name, 'the writers of the registry', []),
      ),
    ),
  ];
}

/** Reports a local node_name that is not in the registry. */
function unknownNameFindings(
  settings: LoadedSettings,
  registered: ReadonlyMap<string, string>,
): readonly Finding[] {
  const name = settings.values.get('node_name')?.text;
  if (name === undefined || registered.size === 0 || registered.has(name)) return [];
  const known = [...registered.keys()].join(', ');
  return [
    problemOf(
      'none',
      name,
      'registry',
      `no node is registered as ${name}; the nodes are ${known}`,
      `pgkeeper add-node ${name} CONNINFO`,
    ),
  ];
}

/**
 * Checks the server that this command is connected to. An unregistered server gets every check. For a
 * registered one, only the session's role is checked, and only if the workers use another role.
 */
function ownFindings(
  own: ServerFacts,
  servers: readonly ServerFacts[],
  context: ServerContext,
): readonly Finding[] {
  const registered = servers.find((facts) => facts.name === own.name);
  if (registered === undefined) return findingsOfServer(own, context);
  if (registered === own || registered.role === own.role) return [];
  // Another superuser is the operator. Logging that role's statements cannot expose the workers' password.
  return roleFindings(own, { hasPassword: context.hasPassword && !own.superuser, isOperator: own.superuser });
}

/** This command may have another role than the workers. */
function withoutEffect(found: Finding): Finding {
  return { ...found, failover: 'none' };
}

function contextOf(
  facts: ServerFacts,
  session: Session,
  registered: ReadonlyMap<string, string>,
  master: ServerFacts | undefined,
): ServerContext {
  const streaming = facts.streaming.map((row) => row.name);
  const others = registered.size > 0 ? [...registered.keys()] : streaming;
  return {
    programVersion: programVersion(),
    others: others.filter((name) => name !== facts.name),
    master,
    registered: registered.has(facts.name),
    hasPassword: keywordOf(registered.get(facts.name) ?? session.conninfo, 'password') !== undefined,
  };
}
