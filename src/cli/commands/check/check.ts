/** `pgkeeper check`: collects facts about this server and its peers, checks them, and prints the findings. */

import { grantsCommand } from '../../../cluster/connection/grant-advice.js';
import { connect, type Session } from '../../../cluster/connection/session.js';
import { sqlFailure } from '../../../cluster/connection/sql-failure.js';
import { diagnose, findingsFor } from '../../../cluster/diagnosis/diagnose.js';
import { about, type Finding, problemOf } from '../../../cluster/diagnosis/finding.js';
import { ownWorkerFindings } from '../../../cluster/diagnosis/prerequisites/agreement.js';
import { conninfoFindings } from '../../../cluster/diagnosis/prerequisites/conninfos.js';
import { roleFindings } from '../../../cluster/diagnosis/prerequisites/role.js';
import { findingsOfServer } from '../../../cluster/diagnosis/prerequisites/server.js';
import { sharedBuffersAdvice } from '../../../cluster/diagnosis/prerequisites/shared-buffers.js';
import { workerGraceFindings } from '../../../cluster/diagnosis/prerequisites/worker-grace.js';
import { writerFindings } from '../../../cluster/diagnosis/prerequisites/writers.js';
import { verdictFindings } from '../../../cluster/diagnosis/subjects/failover.js';
import { leftSlotFindings } from '../../../cluster/diagnosis/subjects/frozen-slots.js';
import { unreadFinding } from '../../../cluster/diagnosis/unread.js';
import { fileFindings } from '../../../cluster/file-obstacles.js';
import type { ClusterPoll } from '../../../cluster/polls/cluster-poll.js';
import { pollFollowing } from '../../../cluster/polls/following-probe.js';
import { readLateRenewal } from '../../../cluster/polls/late-renewals.js';
import { tryLogicalPoll } from '../../../cluster/polls/logical-poll.js';
import { pollEndDates, pollWithFreshLogins } from '../../../cluster/polls/login-poll.js';
import { pollMoveFacts, searchTimeoutsMs } from '../../../cluster/polls/move-facts.js';
import { recordIn, type UnreadFact } from '../../../cluster/polls/read-failure.js';
import { refuseOtherDatabase } from '../../../cluster/polls/registry-database.js';
import { withStopHint } from '../../../cluster/polls/server-down.js';
import type { ServerContext } from '../../../cluster/polls/server-facts.js';
import { conninfoReaders, readServerFacts, type ServerFacts } from '../../../cluster/polls/server-facts.js';
import { pollWriters } from '../../../cluster/polls/writers.js';
import { keywordOf } from '../../../core/formats/conninfo.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { readForeignRows } from '../../../postgres/registry/foreign-rows.js';
import { type LoadedSettings, type LoadRequest, loadSettings } from '../../../settings/load.js';
import { type ExitCode, exitCodes } from '../../../terminal/exit-codes.js';
import { print, printJson } from '../../../terminal/output.js';
import { programVersion } from '../../../terminal/version.js';
import { collationFindings } from './collations.js';
import { deniedRoleFindings } from './denied-roles.js';
import { formerMasterFindings } from './former-masters.js';
import { gateLibraryFindings } from './gate-library.js';
import { guardFindings } from './guard.js';
import { markerPathFindings } from './marker-path.js';
import { nextStartFindings } from './next-start.js';
import { otherManagerFindings } from './other-managers.js';
import { postmasterHere } from './own-host.js';
import type { Peers } from './peers.js';
import { askPeers } from './peers.js';
import { poolFindings } from './pools.js';
import { publicationFindings } from './publications.js';
import { replicaFindings } from './replicas.js';
import { replicationHostFindings } from './replication-hosts.js';
import { type Report, reportLines, settingRows } from './report.js';
import { restoreCopyFindings } from './restore-copy.js';
import { unitFindings } from './unit.js';

export interface CheckOptions {
  readonly json?: boolean;
  readonly verbose?: boolean;
}

export async function runCheck(request: LoadRequest, options: CheckOptions): Promise<ExitCode> {
  const settings = await loadSettings(request);
  const session = await connect(settings.ownConninfo).catch((error: unknown) =>
    Promise.reject(withStopHint(error, settings.dataDirectory)),
  );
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

/** The server that this command is connected to. */
interface Local {
  readonly session: Session;
  readonly settings: LoadedSettings;
  readonly facts: ServerFacts;
  /** Null if the server runs on another host. */
  readonly postmaster: number | null;
  readonly unread: UnreadFact[];
}

async function examine(session: Session, settings: LoadedSettings): Promise<Report> {
  const name = settings.values.get('node_name')?.text ?? 'this server';
  const facts = await readServerFacts(session.client, name).catch((error: unknown) => {
    const command = grantsCommand(parseTarget(session.conninfo));
    throw sqlFailure(error, `Use a superuser. If this is the workers' role, run on the master: ${command}`);
  });
  const hasObjects = facts.schema.kind === 'extension' || facts.schema.kind === 'migration';
  if (!hasObjects) await refuseOtherDatabase(session);
  const cluster = hasObjects ? await pollWithFreshLogins(session) : null;
  const { dataDirectory } = settings;
  const postmaster = dataDirectory === null ? null : await postmasterHere(session, dataDirectory);
  const local: Local = { session, settings, facts, postmaster, unread: [] };
  const here =
    postmaster === null || dataDirectory === null ? null : { ...settings.settings, name, dataDirectory };
  const peers = cluster === null ? { facts: [facts], reach: [], failed: [] } : await askPeers(cluster);
  const found = [
    ...settingFindings(settings, name),
    ...(await serverFindings(local, cluster, peers.facts)),
    ...peers.failed,
    ...(cluster === null ? [] : await deniedRoleFindings(session, cluster, peers.facts)),
    ...(postmaster === null || dataDirectory === null
      ? []
      : [
          ...(await otherManagerFindings(name, dataDirectory)),
          ...(await fileFindings(name, dataDirectory)),
          ...gateLibraryFindings(name, dataDirectory),
          ...markerPathFindings(name, dataDirectory),
          ...sharedBuffersAdvice(facts),
          ...(await restoreCopyFindings(name, dataDirectory)),
        ]),
    ...(await nextStartFindings(cluster, session.conninfo, here)),
    ...(await poolFindings(settings, name, session, cluster)),
  ];
  const findings =
    cluster === null
      ? [...found, ...unregistered(hasObjects, facts)]
      : await withClusterFindings(found, local, cluster, peers);
  return { settings, servers: peers.facts, cluster, findings };
}

/** The prerequisites of each server. */
async function serverFindings(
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

/** Adds the diagnosis, what only this host can see, and last the verdict on all of it. */
async function withClusterFindings(
  earlier: readonly Finding[],
  { session, settings, facts, postmaster, unread }: Local,
  cluster: ClusterPoll,
  { facts: servers, reach }: Peers,
): Promise<readonly Finding[]> {
  const following = await pollFollowing(cluster, postmaster === null ? null : facts.name);
  const moveFacts = await pollMoveFacts(cluster, searchTimeoutsMs.thorough);
  const diagnosis = diagnose({
    cluster,
    servers,
    reach,
    following,
    moveFacts,
    endDates: await pollEndDates(cluster, unread),
    known: earlier,
    foreignRows: await readForeignRows(session.client),
    lateRenewal: await readLateRenewal(session.client).catch(
      recordIn(unread, facts.name, 'the events', null),
    ),
  });
  const diagnosed = findingsFor('check', diagnosis);
  const master = servers.find(({ inRecovery }) => !inRecovery);
  const found = [
    ...earlier,
    ...diagnosed,
    ...(await replicaFindings(cluster, master, diagnosed)),
    ...(await formerMasterFindings(session, cluster.registry)),
    ...(await guardFindings(postmaster, facts, settings.dataDirectory, cluster.registry)),
    ...(await unitFindings(postmaster, facts.name, settings, cluster.registry)),
    ...ownWorkerFindings(settings, cluster),
    ...workerGraceFindings(cluster),
    ...(await replicationHostFindings(cluster)),
    ...(await collationFindings(cluster)),
    ...(await publicationFindings(facts.name, session.client)),
    ...unread.map(unreadFinding),
  ];
  return [...found, ...verdictFindings(diagnosis.forecast, found)];
}

function settingFindings({ problems, notes }: LoadedSettings, node: string): readonly Finding[] {
  return [
    ...problems.map((text) =>
      problemOf('none', node, 'settings', text, 'correct this setting, or the worker will not start'),
    ),
    ...notes.map((text) => about('warning', node, 'settings', text, 'correct the name, or remove it')),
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

function unregistered(hasObjects: boolean, own: ServerFacts): readonly Finding[] {
  if (!hasObjects) return [];
  const fix = own.inRecovery
    ? 'register the master first: pgkeeper add-node NAME CONNINFO, on the master'
    : `pgkeeper add-node ${own.name === 'this server' ? 'NAME' : own.name} CONNINFO; then each standby`;
  return [problemOf('none', null, 'registry', 'no node is registered', fix)];
}

function jsonOf(report: Report, healthy: boolean): object {
  return {
    ok: healthy,
    findings: report.findings.map(({ level, node, topic, text, fix }) => ({
      level,
      node,
      topic,
      text,
      mend: fix,
    })),
    settings: settingRows(report.settings),
    servers: report.servers.map(({ name, version, inRecovery }) => ({
      name,
      version,
      role: inRecovery ? 'standby' : 'master',
    })),
  };
}
