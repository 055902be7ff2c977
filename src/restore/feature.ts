/** The worker's jobs that test whether the backups restore. */

import type { BackupFeature } from '../backup/feature.js';
import { type Feature, type FeatureContext, isCalmNode } from '../jobs/feature.js';
import { RestoreWatch } from './jobs/restore-watch.js';
import { TestService } from './jobs/test-service.js';

type JobName = 'restore-watch' | 'restore-test';

export interface RestoreFeature extends Feature<JobName> {
  readonly isTesting: () => boolean;
}

export function restoreFeature(context: FeatureContext<JobName>, backups: BackupFeature): RestoreFeature {
  const { scheduler, situation } = context;
  const options = { ...context, service: backups.service, watch: backups.watch };
  const watch = new RestoreWatch(options);
  const tests = new TestService({ ...options, onEnd: () => scheduler.resume('restore-test') });
  return {
    isTesting: () => tests.isRunning,
    jobs: [
      { name: 'restore-watch', everyMs: 2000, when: () => isCalmNode(situation()), run: () => watch.run() },
      { name: 'restore-test', everyMs: 2000, busyMs: 500, run: () => tests.run(), stop: () => tests.stop() },
    ],
    report: () => ({ restore: watch.report }),
    onSituation: () => tests.review(),
    onSettings() {
      tests.review();
      scheduler.resume('restore-watch');
      scheduler.resume('restore-test');
    },
  };
}
