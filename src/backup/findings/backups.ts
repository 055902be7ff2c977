/** Backups that are overdue, fail, may not restore, or are not set up. Pure. */

import { about, condition, type Finding, findingOf } from '../../cluster/diagnosis/finding.js';
import { answeringNodes, type ClusterPoll } from '../../cluster/polls/cluster-poll.js';
import type { Answered } from '../../cluster/polls/server-poll.js';
import {
  type BackupReport,
  backupTimeText,
  newestBackup,
  overdueText,
} from '../../postgres/reports/backup-report.js';
import { alertSubject, type RestoreAlert } from '../../postgres/reports/restore-report.js';

const overdue = condition('backup-overdue', 'warning', 'backup', 'none');
const failed = condition('backup-failed', 'warning', 'backup', 'none');

const seeRuns = 'to see each attempt and its error, run SELECT * FROM pgkeeper.backups ORDER BY 1';
const seeJob = 'read the log of your backup job, and check that it writes pg_keeper.backup_status_file';

const seeTests = 'see SELECT * FROM pgkeeper.restore_tests ORDER BY 1';

/** The sentence and the fix of each alert. */
const alertTexts: Readonly<Record<RestoreAlert['code'], (text: string) => readonly [string, string]>> = {
  'archive-gap': (segments) => [
    `the WAL archive may lack ${segments}, so later commits cannot be restored until a new backup has finished`,
    'take a new backup; with pg_keeper.backup_command or the Helm chart, that happens automatically',
  ],
  'backup-damaged': (text) => [
    `the backup tool has found ${text}`,
    'switch over to an undamaged standby, rebuild the old master, and run pgkeeper backup now --full (docs/restore-tests.md)',
  ],
  'restore-test-failed': (text) => [
    `the restore test failed ${text}`,
    'pgkeeper backup list shows the full error. Correct it, or for a damaged file run pgkeeper backup now --full. Then run pgkeeper restore test on that node',
  ],
  'restore-test-overdue': (text) => [
    `restore test overdue: ${text}`,
    `a test runs only if there is a standby and every node is up; ${seeTests}`,
  ],
};

export const masterOf = (cluster: ClusterPoll): Answered | undefined =>
  answeringNodes(cluster).find(({ voter }) => voter.name === cluster.registry.master)?.poll;

export function backupFindings(cluster: ClusterPoll): readonly Finding[] {
  // A newer worker may have other alerts.
  const alerts =
    masterOf(cluster)?.logins?.restore?.alerts.filter(({ code }) => Object.hasOwn(alertTexts, code)) ?? [];
  return [
    ...scheduleFindings(cluster),
    ...alerts.map((alert) => ({
      ...findingOf(
        condition(alert.code, 'warning', 'backup', 'none'),
        null,
        ...alertTexts[alert.code](alert.text),
      ),
      subject: alertSubject(alert),
    })),
  ];
}

/** The master's report, and the one that speaks for the cluster. */
export function backupReports(
  cluster: ClusterPoll,
): Readonly<Record<'ofMaster' | 'newest', BackupReport | null | undefined>> {
  const ofMaster = masterOf(cluster)?.logins?.backup;
  const reports = [ofMaster, ...answeringNodes(cluster).map(({ poll }) => poll.logins?.backup)].flatMap(
    (one) => one ?? [],
  );
  // A standby's file is old if only the master's job runs. So it counts only beside the master's report.
  return {
    ofMaster,
    newest: newestBackup(reports.filter(({ isScheduled }) => isScheduled || ofMaster !== undefined)),
  };
}

function scheduleFindings(cluster: ClusterPoll): readonly Finding[] {
  const { ofMaster, newest } = backupReports(cluster);
  if (!newest) return ofMaster === null && masterOf(cluster)?.archiver ? [notSetUp()] : [];
  const found: Finding[] = [];
  if (newest.isOverdue)
    found.push(
      findingOf(overdue, null, `backup overdue: ${overdueText(newest)}`, overdueFix(newest, ofMaster)),
    );
  if (ofMaster?.failure)
    found.push(findingOf(failed, null, `the last backup failed: ${ofMaster.failure}`, seeRuns));
  if (found.length > 0) return found;
  return newest.endedAt === 0
    ? [about('warning', null, 'backup', 'no backup has succeeded yet', newest.isScheduled ? seeRuns : seeJob)]
    : [about('ok', null, 'backup', `the last backup ended at ${backupTimeText(newest.endedAt)}`)];
}

function overdueFix(newest: BackupReport, ofMaster: BackupReport | null | undefined): string {
  if (!newest.isScheduled) return seeJob;
  if (ofMaster?.isScheduled !== true)
    return 'the master needs pg_keeper.backup_command, and a running worker';
  if (ofMaster.runningSince === null) return seeRuns;
  return `one has been running since ${backupTimeText(ofMaster.runningSince)}. If it hangs, end it with pgkeeper set pg_keeper.backup_command='', and set the command again, or in the Helm chart --reset it`;
}

function notSetUp(): Finding {
  return about(
    'warning',
    null,
    'backup',
    'WAL is archived, but no backup is scheduled or watched',
    'use pgkeeper set to set pg_keeper.backup_command, or pg_keeper.backup_status_file if you run your own backup job (docs/backup-schedule.md)',
  );
}
