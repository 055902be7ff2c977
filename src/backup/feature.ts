/** The worker's jobs for backups and the WAL archive. */

import {
  type Feature,
  type FeatureContext,
  hasNewPlace,
  isCalmNode,
  stillMs,
  upkeepMs,
} from '../jobs/feature.js';
import { ArchiveAccess } from './jobs/archive-access.js';
import { ArchiveUpkeep } from './jobs/archive-upkeep.js';
import { BackupService } from './jobs/backup-service.js';
import { BackupWatch } from './jobs/backup-watch.js';
import { backupPayload } from './sql/backups.js';

type JobName = 'archive' | 'archive-access' | 'master-archiver' | 'backup' | 'backup-watch';

interface BackupContext extends FeatureContext<JobName> {
  /** The node is in a state in which it looks after its slots, and so after the WAL that they keep. */
  readonly keepsSlots: () => boolean;
}

export interface BackupFeature extends Feature<JobName> {
  readonly service: BackupService;
  readonly watch: BackupWatch;
  readonly readsArchiveByDefault: () => boolean;
}

export function backupFeature(context: BackupContext): BackupFeature {
  const { scheduler, worker, situation } = context;
  const service = new BackupService(context);
  const watch = new BackupWatch({ ...context, service });
  const access = new ArchiveAccess({ ...context, isNode: () => worker.isNode() });
  const archive = new ArchiveUpkeep({
    ...context,
    onMasterArchives: () => scheduler.resume('master-archiver'),
  });
  return {
    service,
    watch,
    readsArchiveByDefault: () => access.readsByDefault(),
    jobs: [
      {
        name: 'archive',
        everyMs: upkeepMs,
        stillMs,
        busyMs: 1000,
        when: context.keepsSlots,
        run: (withSession) => withSession((client) => archive.tend(client)),
        stop: () => archive.interrupt(),
      },
      {
        name: 'archive-access',
        servesCommands: true,
        everyMs: upkeepMs,
        stillMs: 20_000,
        // A rewind or a copy may be changing the files.
        when: () => !['unknown', 'unreachable', 'fenced', 'rejoining'].includes(situation().state.name),
        run: () => access.run(),
      },
      // A segment that is completed after the last poll cannot be judged, so the master is polled often.
      { name: 'master-archiver', first: 'asleep', everyMs: 500, run: () => archive.watchMaster() },
      // It has no `stop`: the next worker adopts a running backup.
      { name: 'backup', first: 0, everyMs: 1000, run: (withSession) => service.run(withSession) },
      { name: 'backup-watch', everyMs: 2000, when: () => isCalmNode(situation()), run: () => watch.run() },
    ],
    report: () => ({ backup: watch.report, archive: archive.report }),
    onSituation(before, now) {
      service.onSituation(before, now);
      if (!now.isCalm) archive.interrupt();
      if (hasNewPlace(before, now)) scheduler.wake('archive-access', 0);
    },
    onDecision({ code }) {
      if (code === 'archive-gap') service.refresh();
    },
    onNotification(payload) {
      if (payload === backupPayload) service.refresh();
    },
    onReload: () => service.refresh(),
    onSettings() {
      service.review();
      scheduler.resume('backup');
      scheduler.resume('backup-watch');
      scheduler.wake('archive-access', 0);
    },
    onUpkeep: (inMs) => scheduler.wake('archive', inMs),
  };
}
