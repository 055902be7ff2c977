/** `pgkeeper backup list`: the backups in pgBackRest's catalogue, the times that they restore, and the last restore test. */
import { resolve } from 'node:path';
import { conninfoOf } from '../../cluster/connection/connection-options.js';
import { readGivenDirectory } from '../../cluster/connection/server-owner.js';
import { withSession } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { withMendKey } from '../../cluster/diagnosis/finding.js';
import { formatLsn } from '../../core/formats/lsn.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { unavailableBy } from '../../postgres/client/optional-objects.js';
import { backupTimeText } from '../../postgres/reports/backup-report.js';
import type { Branch, KnownTimeline } from '../../process/archive/choose-timeline.js';
import { adviceText, directCallFix, lostProtections } from '../../process/archive/repository-advice.js';
import { readControlFile, readIdentity } from '../../process/control-file.js';
import { settingsOfServer } from '../../process/start-configuration.js';
import { workerLogin } from '../../process/worker-login.js';
import { type ExitCode, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { formatBytes, print, printJson, printStderr, tableLines } from '../../terminal/output.js';
import { withProgress } from '../../terminal/progress.js';
import { ageText } from '../../text/duration.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { masterConninfo } from '../sql/ask-master.js';
import { type RestoreTest, readLatestTests } from '../sql/restore-tests.js';
import { type Catalogue, readCatalogue } from './catalogue.js';
import type { BackupOptions } from './now.js';
import type { RestorablePeriod } from './restorable.js';

export async function runBackupList(options: BackupOptions): Promise<ExitCode> {
  if (options.full === true || !options.wait) throw wrongUsage('--full and --no-wait belong to backup now');
  const given = options.dataDirectory;
  const directory = given === undefined ? await localDirectory(conninfoOf(options)) : resolve(given);
  const { path, configFile } = readGivenDirectory(directory);
  const login = given === undefined ? conninfoOf(options) : undefined;
  const catalogue = await withProgress((show) =>
    readCatalogue(path, configFile, () => knownTimeline(path, login), show),
  );
  const tests = await withSession(login ?? workerLogin(path), ({ client }) =>
    readLatestTests(client).catch((error: unknown) => {
      throw new Error(unavailableBy(error, 'pgkeeper.restore_tests').message);
    }),
  ).catch((error: unknown) => {
    printStderr(`note: the restore tests cannot be read: ${maskedMessageOf(error)}`);
    return null;
  });
  const [newest, result] = [
    tests?.at(-1),
    tests?.findLast(({ state }) => state === 'passed' || state === 'failed'),
  ];
  const shown = [...new Set([result, newest])].flatMap((one) => one ?? []);
  if (options.json === true) printJson(jsonOf(catalogue, tests && shown));
  else {
    for (const line of catalogue === null ? [unknownTool] : catalogueLines(catalogue)) print(line);
    const isScheduled = /[1-9]/.test(settingsOfServer(path).get('pg_keeper.restore_test_every') ?? '');
    const advice = isScheduled
      ? 'wait for the scheduled test'
      : 'schedule tests: pgkeeper set pg_keeper.restore_test_every=7d';
    if (tests?.length === 0) print(`No restore has been tested. Run pgkeeper restore test, or ${advice}`);
    for (const test of shown) print(testLine(test));
  }
  return exitCodes.done;
}

const unknownTool = `pgkeeper does not know which times can be restored, because this node's archive_command does not call pgBackRest. Ask your backup tool.
These protections are off: ${lostProtections}.
To have them, ${directCallFix}.`;

/** The repository's credentials are on the nodes, so the server must be on this host. */
async function localDirectory(conninfo: string): Promise<string> {
  const sql = `select current_setting('data_directory') as path, system_identifier::text as id from pg_control_system()`;
  const [{ path, id }] = (await withSession(conninfo, ({ client }) =>
    queryWithTimeout(client, sql, [], 10_000).then(
      ({ rows }) => rows,
      (error: unknown) => Promise.reject(sqlFailure(error)),
    ),
  )) as [{ path: string; id: string }];
  if (readIdentity(path).systemIdentifier === String(BigInt.asUintN(64, BigInt(id)))) return path;
  throw refused(`this user cannot read that server's data in ${path} on this host`, [
    "Run the command on a node's host, as root or as the server's user.",
  ]);
}

/** As `restore open` finds it. A node that leads to no master may have missed a failover. */
async function knownTimeline(dataDirectory: string, login: string | undefined): Promise<KnownTimeline> {
  const nodeName = settingsOfServer(dataDirectory).get('pg_keeper.node_name') ?? '';
  try {
    const { rows } = await withSession(
      await masterConninfo({ dataDirectory, login, nodeName }),
      ({ client }) =>
        queryWithTimeout(client, 'select pg_walfile_name(pg_current_wal_lsn()) as name', [], 10_000),
    );
    return { timeline: Number.parseInt(String(rows[0]?.['name']).slice(0, 8), 16), isMasters: true };
  } catch (error) {
    printStderr(`note: this node leads to no master: ${maskedMessageOf(error)}`);
    const { timeline, minRecovery } = readControlFile(dataDirectory);
    return { timeline: Math.max(timeline, minRecovery?.timeline ?? 0), isMasters: false };
  }
}

function catalogueLines({
  backups,
  periods,
  otherTimelines,
  repositories,
  notes,
}: Catalogue): readonly string[] {
  const warnings = [
    ...repositories.filter(({ awaitsBackup }) => !awaitsBackup || backups.length > 0).map(adviceText),
    ...otherTimelines.map(otherTimelineText),
    ...notes,
  ].map((text) => `warning: ${text}`);
  if (backups.length === 0)
    return ['The repository has no backup of this cluster. Take one with: pgkeeper backup now', ...warnings];
  const hasRepos = new Set([...backups, ...repositories].map(({ repo }) => repo)).size > 1;
  const of = (repo: number): string => (hasRepos ? ` (repo${repo})` : '');
  const lineOf = (period: Catalogue['periods'][number]): string => {
    const { from, to, repo, backup } = period;
    // By itself, a restore takes a backup of the first repository.
    const option = repo === backups[0]?.repo ? '' : `, with --backup ${backup}`;
    return `  ${backupTimeText(from)} to ${backupTimeText(to)}, ${endText(period)}${of(repo)}${option}`;
  };
  const section = (title: string, isAbandoned: boolean): readonly string[] => {
    const lines = periods.filter((one) => one.isAbandoned === isAbandoned).map(lineOf);
    return lines.length === 0 ? [] : [title, ...lines];
  };
  return [
    ...tableLines(
      ['backup', 'type', 'ended', 'data', 'timeline', 'problem'],
      backups.map((one) => [
        one.label + of(one.repo),
        one.type,
        backupTimeText(one.endedAt),
        formatBytes(one.bytes),
        one.timeline,
        one.problem,
      ]),
    ),
    '',
    ...(periods.length > 0 ? [] : [backups.some(({ problem }) => problem === null) ? noCommitYet : noTime]),
    ...section('These times can be restored:', false),
    ...section('The cluster has abandoned the commits of these times. They can be restored too:', true),
    ...warnings,
    '',
  ];
}

const noTime = 'No time can be restored. Take a new backup: pgkeeper backup now --full';
const noCommitYet = 'No time can be restored yet, because the archive has no commit after a backup.';

function endText({ end, gap, timeline, isAbandoned }: RestorablePeriod): string {
  if (end === 'gap') return `where the archive lacks ${gap}`;
  if (end === 'backup') return 'where a backup with a problem follows';
  if (end === 'fork') return 'where the cluster has left that history';
  return isAbandoned ? `where timeline ${timeline} ends` : 'where the archive ends';
}

function otherTimelineText({ timeline, fork, archivedAt }: Branch): string {
  const last = archivedAt === null ? '' : `, and was last archived at ${backupTimeText(archivedAt)}`;
  return `timeline ${timeline} in the archive is not this cluster's. It begins at ${formatLsn(fork)}${last}. If a server that was restored by hand still runs, stop its archiving (docs/wal-archive.md)`;
}

function testLine({ node, state, startedAt, changedAt, detail }: RestoreTest): string {
  const test = `The restore test of ${backupTimeText(startedAt)} on ${node}`;
  if (state === 'running') return `${test} last reported at ${backupTimeText(changedAt)}, and has not ended.`;
  return `${test} ${state === 'interrupted' ? 'was interrupted' : state} after ${ageText(changedAt - startedAt)}: ${detail}`;
}

function jsonOf(catalogue: Catalogue | null, tests: readonly RestoreTest[] | null): object {
  const time = (ms: number): string => new Date(ms).toISOString();
  return {
    backups:
      catalogue?.backups.map(({ label, type, repo, timeline, endedAt, bytes, problem }) => ({
        label,
        type,
        repo,
        timeline,
        endedAt: time(endedAt),
        bytes,
        problem,
      })) ?? null,
    restorable: catalogue?.periods.map((one) => ({ ...one, from: time(one.from), to: time(one.to) })) ?? null,
    otherTimelines:
      catalogue?.otherTimelines.map(({ timeline, fork, archivedAt }) => ({
        timeline,
        fork: formatLsn(fork),
        archivedAt: archivedAt === null ? null : time(archivedAt),
      })) ?? null,
    repositoryProblems:
      catalogue?.repositories.map(({ repo, text, fix }) => withMendKey({ repo, text, fix })) ?? null,
    notes: catalogue?.notes ?? null,
    tests:
      tests?.map(({ node, state, startedAt, changedAt, detail }) => ({
        node,
        state,
        startedAt: time(startedAt),
        durationMs: changedAt - startedAt,
        detail,
      })) ?? null,
  };
}
