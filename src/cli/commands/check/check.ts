/** `pgkeeper check`: collects facts about this server and its peers, checks them, and prints the findings. */

import { grantsCommand } from '../../../cluster/connection/grant-advice.js';
import { connect, type Session } from '../../../cluster/connection/session.js';
import { sqlFailure } from '../../../cluster/connection/sql-failure.js';
import { diagnose, findingsFor } from '../../../cluster/diagnosis/diagnose.js';
import { type Finding, problemOf } from '../../../cluster/diagnosis/finding.js';
import { withoutFollowUps } from '../../../cluster/diagnosis/follow-ups.js';
import { ownWorkerFindings } from '../../../cluster/diagnosis/prerequisites/agreement.js';
import { sharedBuffersAdvice } from '../../../cluster/diagnosis/prerequisites/shared-buffers.js';
import { workerGraceFindings } from '../../../cluster/diagnosis/prerequisites/worker-grace.js';
import { otherHostFindings } from '../../../cluster/diagnosis/subjects/failed-checks.js';
import { verdictFindings } from '../../../cluster/diagnosis/subjects/failover.js';
import { unreadFinding } from '../../../cluster/diagnosis/unread.js';
import type { ClusterPoll } from '../../../cluster/polls/cluster-poll.js';
import { pollFollowing } from '../../../cluster/polls/following-probe.js';
import { readLateRenewal } from '../../../cluster/polls/late-renewals.js';
import { pollEndDates, pollWithFreshLogins } from '../../../cluster/polls/login-poll.js';
import { pollMoveFacts, searchTimeoutsMs } from '../../../cluster/polls/move-facts.js';
import { recordIn } from '../../../cluster/polls/read-failure.js';
import { refuseOtherDatabase } from '../../../cluster/polls/registry-database.js';
import { withStopHint } from '../../../cluster/polls/server-down.js';
import { readServerFacts, type ServerFacts } from '../../../cluster/polls/server-facts.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import { readForeignRows } from '../../../postgres/registry/foreign-rows.js';
import { updateTopic } from '../../../proxy/managed.js';
import { type LoadedSettings, type LoadRequest, loadSettings } from '../../../settings/load.js';
import { type ExitCode, exitCodes } from '../../../terminal/exit-codes.js';
import { print, printJson } from '../../../terminal/output.js';
import { collationFindings } from './collations.js';
import { copyRoomAdvice } from './copy-room.js';
import { deniedRoleFindings } from './denied-roles.js';
import { formerMasterFindings } from './former-masters.js';
import { guardFindings } from './guard.js';
import { directoryFindings, settingFindings } from './host.js';
import { lostSettingFindings } from './lost-lines.js';
import { manualProxyAdvice } from './manual-proxies.js';
import { missingPartFindings } from './missing/missing.js';
import { poolLoginFindings } from './missing/pool-login.js';
import { unitFileFindings } from './missing/unit-files.js';
import { nextStartFindings, nextStartTopic } from './next-start.js';
import { postmasterHere } from './own-host.js';
import type { Peers } from './peers.js';
import { askPeers } from './peers.js';
import { poolTlsFindings } from './pool-tls.js';
import { poolFindings } from './pools.js';
import { publicationFindings } from './publications.js';
import { replicaFindings } from './replicas.js';
import { replicationHostFindings } from './replication-hosts.js';
import { type Report, reportLines, settingRows } from './report.js';
import { repositoryFindings } from './repositories.js';
import { type Local, serverFindings } from './servers.js';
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
    ...(here === null
      ? []
      : [
          ...(await directoryFindings(name, here.dataDirectory)),
          ...sharedBuffersAdvice(facts),
          ...(cluster?.nodes.some(({ voter }) => voter.name === name) ? manualProxyAdvice(name, here) : []),
          ...(await copyRoomAdvice(name, here.dataDirectory)),
        ]),
    ...(await nextStartFindings(cluster, session.conninfo, here)),
    ...(await poolFindings(settings, name, session, cluster)),
  ];
  const findings =
    cluster === null
      ? [...found, ...unregistered(hasObjects, facts)]
      : withoutFollowUps(await withClusterFindings(found, local, cluster, peers));
  return { settings, servers: peers.facts, cluster, findings };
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
  const here = postmaster === null ? null : settings.dataDirectory;
  const ofUnits = await unitFindings(postmaster, facts.name, settings, cluster.registry);
  const found = [
    ...earlier,
    ...diagnosed,
    ...(await replicaFindings(cluster, master, diagnosed)),
    ...(await formerMasterFindings(session, cluster.registry)),
    ...(await guardFindings(postmaster, facts, settings.dataDirectory, cluster.registry)),
    ...ofUnits,
    ...(here === null || ofUnits.some(({ level }) => level !== 'ok')
      ? []
      : unitFileFindings(facts.name, here)),
    ...ownWorkerFindings(settings, cluster),
    ...(await lostSettingFindings(session, cluster)),
    ...(here === null ? [] : await missingPartFindings(session.client, facts.name, here)),
    ...(here === null
      ? []
      : await repositoryFindings(facts.name, here, settings.settings?.backupCommand ?? '', diagnosed)),
    ...workerGraceFindings(cluster),
    ...(await replicationHostFindings(cluster)),
    ...(await collationFindings(cluster)),
    ...(await poolLoginFindings(session.client).catch(recordIn(unread, facts.name, "the pools' role", []))),
    ...(await poolTlsFindings(settings, facts.name, session, cluster.registry)),
    ...(await publicationFindings(facts.name, session.client)),
    ...otherHostFindings(
      cluster,
      ({ node, topic }) =>
        topic === nextStartTopic || (node === facts.name && postmaster !== null && topic !== updateTopic),
    ),
    ...unread.map(unreadFinding),
  ];
  return [...found, ...verdictFindings(diagnosis.forecast, found)];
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
