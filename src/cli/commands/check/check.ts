/** `pgkeeper check`: collects facts about this server and its peers, checks them, and prints the findings. */

import { keywordOf } from '../../../core/formats/conninfo.js';
import { classifyFailure } from '../../../postgres/client/failure.js';
import { type LoadedSettings, type LoadRequest, loadSettings } from '../../../settings/load.js';
import { type ClusterPoll, pollWithReplicas } from '../../cluster/cluster-poll.js';
import { diskFindings } from '../../cluster/disk-findings.js';
import { about, type Finding } from '../../cluster/finding.js';
import { leftSlotFindings, tryLogicalPoll } from '../../cluster/frozen-slots.js';
import { gateFindings } from '../../cluster/gate-findings.js';
import { hostFindings, isReplaced } from '../../cluster/host-findings.js';
import { logicalFindings, pollLogical } from '../../cluster/logical-findings.js';
import { refuseOtherDatabase } from '../../cluster/registry-place.js';
import { connect, type Session } from '../../connection/session.js';
import { grantsHint, sqlFailure } from '../../connection/sql-failure.js';
import { type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { print, printJson } from '../../terminal/output.js';
import { programVersion } from '../../terminal/version.js';
import { ownWorkerFindings } from './agreement.js';
import { findingsOfCluster } from './cluster.js';
import { conninfoFindings } from './conninfos.js';
import type { ServerContext } from './facts.js';
import { conninfoReaders, factsOf, openFor, type Reach, reachFrom, type ServerFacts } from './facts.js';
import { fileFindings } from './files.js';
import { followingFindings } from './following.js';
import { forecastFindings } from './forecast.js';
import { gateLibraryFindings } from './gate-library.js';
import { guardFindings } from './guard.js';
import { postmasterHere } from './own-host.js';
import { poolFindings } from './pools.js';
import { replicaFindings } from './replicas.js';
import { replicationHostFindings } from './replication-hosts.js';
import { type Report, reportLines, settingRows } from './report.js';
import { roleFindings } from './role.js';
import { findingsOfServer } from './server.js';
import { unitFindings } from './unit.js';

export interface CheckOptions {
  readonly json?: boolean;
  readonly verbose?: boolean;
}

export async function runCheck(request: LoadRequest, options: CheckOptions): Promise<ExitCode> {
  const settings = await loadSettings(request);
  const session = await connect(settings.ownConninfo);
  try {
    const report = await examine(session, settings);
    const healthy = report.findings.every((finding) => finding.level !== 'problem');
    if (options.json === true) printJson(jsonOf(report, healthy));
    else for (const line of reportLines(report, { verbose: options.verbose === true })) print(line);
    return healthy ? exitCodes.done : exitCodes.failed;
  } finally {
    await session.client.end().catch(() => undefined);
  }
}

async function examine(session: Session, settings: LoadedSettings): Promise<Report> {
  const ownName = settings.values.get('node_name')?.text ?? 'this server';
  const own = await factsOf(session.client, ownName).catch((error: unknown) => {
    throw sqlFailure(error);
  });
  const hasObjects = own.schema.kind === 'extension' || own.schema.kind === 'migration';
  if (!hasObjects) await refuseOtherDatabase(session);
  const cluster = hasObjects ? await pollWithReplicas(session) : null;
  const postmaster =
    settings.dataDirectory === null ? null : await postmasterHere(session, settings.dataDirectory);
  const peers = cluster === null ? { facts: [own], reach: [], failed: [] } : await askPeers(cluster);
  const servers = peers.facts;
  const registered = new Map((cluster?.registry.nodes ?? []).map((node) => [node.name, node.conninfo]));
  const master = servers.find((facts) => !facts.inRecovery);
  const replicas = (cluster?.replicas ?? []).map(({ voter }) => voter.name);
  const context = (facts: ServerFacts): ServerContext => ({
    ...contextOf(facts, session, registered, master),
    replicas: replicas.length,
  });
  const isRemoved = !registered.has(ownName) && !replicas.includes(ownName);
  const masterSlots = master?.slots.map(({ name }) => name) ?? [];
  const found = [
    ...settingFindings(settings, ownName),
    ...servers.flatMap((facts) => findingsOfServer(facts, context(facts))),
    ...(replicas.includes(ownName)
      ? []
      : [...ownFindings(own, servers, context(own)), ...unknownNameFindings(settings, registered)]),
    ...(cluster === null ? [] : await replicaFindings(cluster, master)),
    ...(isRemoved ? leftSlotFindings(ownName, await tryLogicalPoll(session.client), masterSlots) : []),
    ...conninfoFindings(cluster?.registry.nodes ?? [], await conninfoReaders(session.client)),
    ...peers.failed,
    ...(cluster === null
      ? []
      : [...diskFindings(cluster), ...hostFindings(cluster), ...gateFindings(cluster)]),
    ...(cluster === null ? [] : logicalFindings(await pollLogical(cluster))),
    ...(postmaster === null || settings.dataDirectory === null
      ? []
      : [
          ...(await fileFindings(ownName, settings.dataDirectory)),
          ...gateLibraryFindings(ownName, settings.dataDirectory),
        ]),
    ...(await poolFindings(settings, ownName)),
    ...(cluster === null
      ? []
      : await guardFindings(postmaster, own, settings.dataDirectory, cluster.registry)),
    ...(cluster === null ? [] : await unitFindings(postmaster, ownName, settings, cluster.registry)),
    ...(cluster === null
      ? unregistered(hasObjects, own)
      : [...ownWorkerFindings(settings, cluster), ...findingsOfCluster(cluster, servers, peers.reach)]),
    ...(cluster === null ? [] : await replicationHostFindings(cluster)),
    ...(cluster === null ? [] : await followingFindings(cluster, postmaster === null ? null : ownName)),
  ];
  const findings = [...found, ...(cluster === null ? [] : forecastFindings(cluster, found))];
  return { settings, servers, cluster, findings };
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
    about(
      'problem',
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
  return roleFindings(own, { hasPassword: context.hasPassword && !own.superuser });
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

function settingFindings(settings: LoadedSettings, node: string): readonly Finding[] {
  const mend = 'correct this setting, or the worker will not start';
  return [
    ...settings.problems.map((text): Finding => ({ level: 'problem', node, topic: 'settings', text, mend })),
    ...settings.notes.map(
      (text): Finding => ({
        level: 'warning',
        node,
        topic: 'settings',
        text,
        mend: 'correct the name, or remove it',
      }),
    ),
  ];
}

function unregistered(hasObjects: boolean, own: ServerFacts): readonly Finding[] {
  if (!hasObjects) return [];
  const mend = own.inRecovery
    ? 'register the master first: pgkeeper add-node NAME CONNINFO, on the master'
    : `pgkeeper add-node ${own.name === 'this server' ? 'NAME' : own.name} CONNINFO; then each standby`;
  return [{ level: 'problem', node: null, topic: 'registry', text: 'no node is registered', mend }];
}

interface Peers {
  readonly facts: readonly ServerFacts[];
  readonly reach: readonly Reach[];
  readonly failed: readonly Finding[];
}

/** Examines all registered nodes in parallel, through the conninfos that the workers use. */
async function askPeers(cluster: ClusterPoll): Promise<Peers> {
  const { nodes } = cluster;
  const answers = await Promise.all(
    nodes
      .filter(({ voter, poll }) => voter.kind === 'node' && poll.kind === 'answered')
      .map(async ({ voter }): Promise<Peers> => {
        try {
          const client = await openFor(voter.conninfo);
          try {
            const facts = await factsOf(client, voter.name);
            const others = nodes.map((node) => node.voter).filter((other) => other.name !== voter.name);
            // The test needs PL/pgSQL and dblink. If they do not load, it would blame the network.
            const reach = isReplaced(cluster, voter.name) ? [] : await reachFrom(client, voter.name, others);
            return { facts: [facts], reach, failed: [] };
          } finally {
            client.end().catch(() => undefined);
          }
        } catch (error) {
          const { kind, message } = classifyFailure(error);
          const text = `could not be examined: ${message}`;
          const mend = kind === 'privilege' ? grantsHint : null;
          return {
            facts: [],
            reach: [],
            failed: [{ level: 'problem', node: voter.name, topic: 'reachability', text, mend }],
          };
        }
      }),
  );
  return {
    facts: answers.flatMap((answer) => answer.facts),
    reach: answers.flatMap((answer) => answer.reach),
    failed: answers.flatMap((answer) => answer.failed),
  };
}

function jsonOf(report: Report, healthy: boolean): object {
  return {
    ok: healthy,
    findings: report.findings,
    settings: settingRows(report.settings),
    servers: report.servers.map(({ name, version, inRecovery }) => ({
      name,
      version,
      role: inRecovery ? 'standby' : 'master',
    })),
  };
}
