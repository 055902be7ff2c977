/** The checks of `pgkeeper upgrade`: it asks every worker to test its host, and turns the answers into a plan. */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import type { Session } from '../../cluster/connection/session.js';
import { upgradeObstacles } from '../../cluster/diagnosis/moves/upgrade.js';
import { answered, type ClusterPoll, pollSession } from '../../cluster/polls/cluster-poll.js';
import { answerWithinMs } from '../../cluster/requests/node-sessions.js';
import { isSocketHost } from '../../core/formats/conninfo-rules.js';
import { serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import type { Voter } from '../../core/model/types.js';
import { parseTarget, withClient } from '../../postgres/client/connect.js';
import { type Changes, queryRows, readServerFile } from '../../postgres/registry/cluster-settings.js';
import { storeUpgrade, type UpgradePlan } from '../../postgres/registry/upgrade.js';
import { readAnswer, sendRequest } from '../../postgres/reports/restart-request.js';
import { findPgBackRest } from '../../process/archive/pgbackrest-call.js';
import { parseReport } from '../../settings/cluster/report.js';
import { shellWord } from '../../terminal/command-advice.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { type Findings, type HostReport, joinFindings, reportName } from '../host/host-report.js';
import { type Archive, archives } from '../host/private-server.js';
import type { UpgradeOptions } from './options.js';

export interface Inspection extends Findings {
  readonly plan: UpgradePlan;
  /** The replicas that are down or delayed. */
  readonly unlinkable: readonly string[];
  readonly from: string;
  /** The version of the master's new programs. Null if they are unusable. */
  readonly to: string | null;
}

const versionSql = `select split_part(current_setting('server_version'), ' ', 1) as version,
  (select setting from pg_settings where name = 'max_replication_slots' and setting::int > 10
    and ${serverMajorSql} < ${since.ownLimitOfOrigins} and exists (select from pg_replication_origin)) as origins`;

const checkTimeoutMs = 3_600_000;

export async function inspectCluster(
  { client }: Session,
  cluster: ClusterPoll,
  id: string,
  options: UpgradeOptions & { readonly newBin: string },
): Promise<Inspection> {
  const master = cluster.registry.master ?? '';
  const [facts] = (await queryRows(client, versionSql)) as [{ version: string; origins: string | null }];
  const { problems: _unknownYet, ...given } = planArchive([], options);
  const asked: UpgradePlan = { newBin: options.newBin, copy: options.copy === true, ...given };
  await storeUpgrade(client, id, asked);
  const servers = [...cluster.nodes, ...(cluster.replicas ?? [])].filter(
    (node) => node.voter.kind === 'node' && answered(node) !== null,
  );
  const reports = await Promise.all(servers.map(({ voter }) => reportOf(voter, id)));
  const ofMaster = reports.find(({ node }) => node === master);
  const allReaders = Object.assign(
    {},
    ...reports.map((report) => report.readers),
    ofMaster?.readers,
  ) as Readonly<Record<string, string>>;
  const readers = Object.fromEntries(
    Object.entries(allReaders).filter(
      ([, command]) => !(options.keepArchive !== undefined && waitsForNewBackup(command)),
    ),
  );
  const blanks = Object.fromEntries(Object.keys(readers).map((name) => [name, '']));
  const known = reports.flatMap((report) => report.archive ?? []);
  const { problems: archiveProblems, ...archive } = planArchive(known, options);
  const absent = (cluster.replicas ?? [])
    .filter((one) => answered(one) === null)
    .map(({ voter }) => voter.name);
  // Before version 18, max_replication_slots also sets the number of origins. Each subscription needs one.
  const origins =
    facts.origins !== null && Number.parseInt(ofMaster?.version ?? '', 10) >= since.ownLimitOfOrigins
      ? { max_active_replication_origins: facts.origins }
      : {};
  const plan = { ...asked, ...archive, absent, changes: { ...archive.changes, ...blanks, ...origins } };
  const switchedOff = Object.entries(readers).map(
    ([name, value]) =>
      `${name} is switched off, because it reads backups of the old version; when it finds a new backup, run pgkeeper set ${shellWord(`${name}=${value}`)}`,
  );
  const findings = joinFindings([
    { warnings: switchedOff },
    { problems: [...upgradeObstacles(cluster, master), ...archiveProblems, ...versionProblems(reports)] },
    { problems: byNodes(reports, 'problems'), warnings: byNodes(reports, 'warnings') },
    { problems: options.acceptDataLoss === true ? [] : byNodes(reports, 'losses').map(withConsentAdvice) },
    aboutCluster(cluster),
  ]);
  const unlinkable = (cluster.replicas ?? [])
    .filter((replica) => answered(replica) === null || answered(replica)?.observation.isDelayed === true)
    .map(({ voter }) => voter.name);
  return { ...findings, plan, unlinkable, from: facts.version, to: ofMaster?.version ?? null };
}

const withConsentAdvice = (loss: string): string => `${loss}; to upgrade anyway, add --accept-data-loss`;

/** A copy asks pgBackRest first, and does not use it until the new version has a backup (usable-backup.ts). */
function waitsForNewBackup(command: string): boolean {
  return findPgBackRest(command, 'restore') !== null;
}

/** Nothing shows where archive_command writes, so the operator must say what happens to the archive. */
export function planArchive(
  servers: readonly Archive[],
  { archiveCommand, keepArchive }: Pick<UpgradeOptions, 'archiveCommand' | 'keepArchive'>,
): Pick<UpgradePlan, 'changes' | 'keepArchive' | 'archives'> & Pick<Findings, 'problems'> {
  const isArchived = servers.some(archives);
  const isGiven = (archiveCommand ?? keepArchive) !== undefined;
  const problems = [
    isArchived && !isGiven
      ? 'the cluster archives its WAL, and the new version must not write into that archive as it is; give --archive-command for a new archive, or --keep-archive with a command that prepares this one'
      : [],
    isGiven && servers.length > 0 && !servers.some(({ isOn }) => isOn)
      ? 'archive_mode is off; leave out --archive-command and --keep-archive'
      : [],
    servers.some(({ isOn, command }) => isOn && archiveCommand === command)
      ? '--archive-command is the present archive_command; name a new, empty archive, or use --keep-archive'
      : [],
  ].flat();
  const changes: Changes =
    archiveCommand === undefined
      ? {}
      : {
          archive_command: archiveCommand,
          ...(servers.every(({ library }) => library === '') ? {} : { archive_library: '' }),
        };
  return {
    changes,
    keepArchive: keepArchive ?? null,
    archives: isArchived || archiveCommand !== undefined,
    problems,
  };
}

async function reportOf({ name, conninfo }: Voter, id: string): Promise<HostReport> {
  const failed = (problem: string): HostReport => ({ id, node: name, problems: [problem], warnings: [] });
  const read = async (client: pg.Client): Promise<HostReport> => {
    await sendRequest(client, { kind: 'upgrade-check', token: id });
    const since = performance.now();
    for (let hasAnswered = false; performance.now() < since + checkTimeoutMs; await delay(200)) {
      const report = parseReport<HostReport>(await readServerFile(client, reportName), name);
      if (report?.id === id) return report;
      hasAnswered ||= (await readAnswer(client, id)) !== null;
      if (!hasAnswered && performance.now() > since + answerWithinMs)
        return failed('the worker does not answer; start it');
    }
    return failed('the check has not ended within an hour');
  };
  const options = { ...pollSession, connectTimeoutMs: 5000 };
  return withClient(conninfo, options, read).catch((error: unknown) =>
    failed(`cannot be asked: ${maskedMessageOf(error)}`),
  );
}

/** Each message once, with the nodes that gave it. */
function byNodes(reports: readonly HostReport[], kind: keyof Findings): readonly string[] {
  const messages = new Set(reports.flatMap((report) => report[kind] ?? []));
  return [...messages].map((message) => {
    const names = reports.filter((report) => report[kind]?.includes(message)).map(({ node }) => node);
    return `on ${names.join(', ')}: ${message}`;
  });
}

function versionProblems(reports: readonly HostReport[]): readonly string[] {
  const known = reports.flatMap(({ node, version }) => (version === undefined ? [] : [{ node, version }]));
  if (new Set(known.map(({ version }) => Number.parseInt(version, 10))).size <= 1) return [];
  return [
    `the hosts have different versions there: ${known.map(({ node, version }) => `${version} on ${node}`).join(', ')}`,
  ];
}

function aboutCluster({ registry, replicas = [] }: ClusterPoll): Findings {
  const nodes = registry.nodes.filter(({ kind }) => kind === 'node');
  const master = nodes.find(({ name }) => name === registry.master);
  const isLocal =
    nodes.length + replicas.length > 1 && isSocketHost(parseTarget(master?.conninfo ?? '').host);
  const warnings = replicas.flatMap((replica) => {
    const { name } = replica.voter;
    const poll = answered(replica);
    if (poll === null)
      return `the replica ${name} does not answer, and keeps the old version; afterwards, run pgkeeper join --force there with the new programs`;
    return poll.observation.isDelayed === true
      ? `the replica ${name} is delayed, so it is copied, and no longer has the past`
      : [];
  });
  return {
    problems: isLocal
      ? [
          `the other hosts must reach ${registry.master} by TCP; give its conninfo in pgkeeper.node_info an address`,
        ]
      : [],
    warnings,
  };
}
