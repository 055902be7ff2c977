/** `pgkeeper check`: collects facts about this server and its peers, checks them, and prints the findings. */

import { grantsCommand } from '../cluster/connection/grant-advice.js';
import { connect, type Session } from '../cluster/connection/session.js';
import { sqlFailure } from '../cluster/connection/sql-failure.js';
import { type Finding, problemOf } from '../cluster/diagnosis/finding.js';
import { withoutFollowUps } from '../cluster/diagnosis/follow-ups.js';
import { otherHostFindings } from '../cluster/diagnosis/subjects/failed-checks.js';
import { verdictFindings } from '../cluster/diagnosis/subjects/failover.js';
import { unreadFinding } from '../cluster/diagnosis/unread.js';
import { answeringNodes } from '../cluster/polls/cluster-poll.js';
import { pollFollowing } from '../cluster/polls/following-probe.js';
import { readLateRenewal } from '../cluster/polls/late-renewals.js';
import { pollEndDates, pollWithFreshLogins } from '../cluster/polls/login-poll.js';
import { pollMoveFacts, searchTimeoutsMs } from '../cluster/polls/move-facts.js';
import { recordIn } from '../cluster/polls/read-failure.js';
import { refuseOtherDatabase } from '../cluster/polls/registry-database.js';
import { withStopHint } from '../cluster/polls/server-down.js';
import { readServerFacts, type ServerFacts } from '../cluster/polls/server-facts.js';
import { diagnose, findingsFor } from '../diagnosis/diagnose.js';
import { parseTarget } from '../postgres/client/connect.js';
import { readForeignRows } from '../postgres/registry/foreign-rows.js';
import { type LoadedSettings, type LoadRequest, loadSettings } from '../settings/load.js';
import { type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { print, printJson } from '../terminal/output.js';
import { type Show, withProgress } from '../terminal/progress.js';
import { type ClusterInput, clusterChecks, runInOrder, type ServerInput, serverChecks } from './checks.js';
import { nextStartTopic } from './next-start.js';
import { postmasterHere } from './own-host.js';
import { askPeers } from './peers.js';
import { type Report, reportLines, settingRows } from './report.js';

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
    const report = await withProgress((show) => examine(session, settings, show));
    const healthy = report.findings.every((finding) => finding.level !== 'problem');
    if (options.json === true) printJson(jsonOf(report, healthy));
    else for (const line of reportLines(report, { verbose: options.verbose === true })) print(line);
    return healthy ? exitCodes.done : exitCodes.failed;
  } finally {
    await session.client.end().catch(() => undefined);
  }
}

async function examine(session: Session, settings: LoadedSettings, show: Show): Promise<Report> {
  show('checking the servers');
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
  const peers = cluster === null ? { facts: [facts], reach: [], failed: [] } : await askPeers(cluster);
  const input: ServerInput = {
    session,
    settings,
    name,
    postmaster,
    inRecovery: facts.inRecovery,
    registry: cluster?.registry ?? null,
    facts,
    cluster,
    peers,
    unread: [],
  };
  const found = await runInOrder(
    serverChecks.map(({ run }) => run),
    input,
  );
  const findings =
    cluster === null
      ? [...found, ...unregistered(hasObjects, facts)]
      : withoutFollowUps(await withClusterFindings(found, { ...input, cluster }, show));
  return { settings, servers: peers.facts, cluster, findings };
}

/** Adds the diagnosis, what only this host can see, and last the verdict on all of it. */
async function withClusterFindings(
  earlier: readonly Finding[],
  input: ClusterInput,
  show: Show,
): Promise<readonly Finding[]> {
  const { session, facts, postmaster, unread, cluster, peers } = input;
  const following = await pollFollowing(cluster, postmaster === null ? null : facts.name);
  let visits = 0;
  const onVisit = (count: number): void =>
    show(`checking each node's databases: ${++visits} of ${count * answeringNodes(cluster).length}`);
  const moveFacts = await pollMoveFacts(cluster, searchTimeoutsMs.thorough, { onVisit });
  show('checking the hosts, backups and proxies');
  const diagnosis = diagnose({
    cluster,
    servers: peers.facts,
    reach: peers.reach,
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
  const found = [
    ...earlier,
    ...diagnosed,
    ...(await runInOrder(
      clusterChecks.map(({ run }) => run),
      { ...input, moveFacts, diagnosed },
    )),
    ...otherHostFindings(
      cluster,
      ({ node, topic }) => topic === nextStartTopic || (node === facts.name && postmaster !== null),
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
