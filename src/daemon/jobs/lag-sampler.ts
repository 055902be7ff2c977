/** The master's worker samples the standbys' lag, and deletes old samples. */
import type pg from 'pg';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import { maintainLagHistory } from '../../postgres/upkeep/lag-history.js';
import type { Settings } from '../../settings/settings.js';
import { messageOf } from '../../text/error-text.js';

const timeoutMs = 3000;

export interface LagSamplerOptions {
  readonly settings: () => Pick<Settings, 'lagHistoryIntervalMs' | 'lagHistoryRetentionMs'>;
  readonly logger: Pick<Logger, 'info'>;
  readonly warnings: Warnings;
  /** Is this node the master, with no switchover under way? */
  readonly mayWrite: () => boolean;
}

export async function sampleLag(client: pg.Client, options: LagSamplerOptions): Promise<undefined> {
  const { settings, logger, warnings, mayWrite } = options;
  // Connecting may have taken a while.
  if (!mayWrite()) return;
  const { lagHistoryIntervalMs, lagHistoryRetentionMs: retentionMs } = settings();
  const records = lagHistoryIntervalMs > 0;
  const failure = await maintainLagHistory(client, { records, retentionMs, timeoutMs }).then(
    (unavailable) => unavailable?.message ?? null,
    messageOf,
  );
  // A switchover closes the session, which is no failure.
  if (!records || !mayWrite()) return;
  if (failure !== null)
    warnings.warn('lag', `not recording the standbys' lag (failover is not affected): ${failure}`);
  else if (warnings.clear('lag')) logger.info("recording the standbys' lag again");
}
