/** The worker's job that repeats `pgkeeper check`. */

import { type Feature, type FeatureContext, hasNewPlace } from '../jobs/feature.js';
import { CheckWatch, checkEveryMs, checkSoonMs } from './check-watch.js';

export interface CheckFeature extends Feature<'checks'> {
  /** Something that the checks read has changed. */
  readonly soon: () => void;
}

export function checkFeature(context: FeatureContext<'checks'>): CheckFeature {
  const { scheduler, worker } = context;
  const soonMs = scheduler.periodOf('check-delay', checkSoonMs);
  const checks = new CheckWatch({ ...context, soonMs, isStarved: () => worker.isStarved() });
  const soon = (): void => scheduler.wake('checks', checks.afterChangeMs);
  return {
    soon,
    jobs: [
      {
        name: 'checks',
        first: soonMs,
        everyMs: checkEveryMs,
        run: () => checks.run(),
        stop: () => checks.stop(),
      },
    ],
    report: () => checks.report,
    onSituation(before, now) {
      checks.onSituation(before, now);
      if (hasNewPlace(before, now)) soon();
    },
    onDecision({ code }) {
      // A host that is back may have been replaced.
      if (code === 'node-following') soon();
    },
    onReload: soon,
  };
}
