/** Backups that are overdue, fail or are not set up. Pure. */
import {
  type BackupReport,
  backupTimeText,
  newestBackup,
  overdueText,
} from '../../../postgres/reports/backup-report.js';
import { answeringNodes, type ClusterPoll } from '../../polls/cluster-poll.js';
import { about, condition, type Finding, findingOf } from '../finding.js';

const overdue = condition('backup-overdue', 'warning', 'backup', 'none');
const failed = condition('backup-failed', 'warning', 'backup', 'none');

const seeRuns = 'see SELECT * FROM pgkeeper.backups ORDER BY 1';
const seeJob = 'read the log of your backup job, and check that it writes pg_keeper.backup_status_file';

export function backupFindings(cluster: ClusterPoll): readonly Finding[] {
  const nodes = answeringNodes(cluster);
  const master = nodes.find(({ voter }) => voter.name === cluster.registry.master)?.poll;
  const ofMaster = master?.logins?.backup;
  const reports = [ofMaster, ...nodes.map(({ poll }) => poll.logins?.backup)].flatMap((one) => one ?? []);
  // A standby's file is old if only the master's job runs. So it counts only beside the master's report.
  const newest = newestBackup(reports.filter(({ isScheduled }) => isScheduled || ofMaster !== undefined));
  if (newest === undefined) return ofMaster === null && master?.archiver ? [notSetUp()] : [];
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
    return 'the master needs pg_keeper.backup_command, and a running worker of release 0.7.0 or newer';
  if (ofMaster.runningSince === null) return seeRuns;
  return `one has been running since ${backupTimeText(ofMaster.runningSince)}. If it hangs, end it with pgkeeper set pg_keeper.backup_command='', and set the command again`;
}

function notSetUp(): Finding {
  return about(
    'warning',
    null,
    'backup',
    'WAL is archived, but no backup is scheduled or watched',
    'set pg_keeper.backup_command, or pg_keeper.backup_status_file for a backup job of your own (docs/backups.md)',
  );
}
