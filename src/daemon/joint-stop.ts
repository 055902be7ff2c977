/**
 * Keeps a stopping worker for the handover, if systemd stops its server too. systemd orders only jobs that are
 * queued together, and `systemctl stop pgkeeper postgresql` queues them one after the other.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { pollUntil } from '../poll-until.js';
import { runningPostmaster } from '../process/postmaster.js';
import { jointJobsMs } from '../process/systemd/installed-units.js';
import type { ServerUnit } from '../process/systemd/server-unit.js';
import type { ServiceManager } from '../process/systemd/service-manager.js';
import type { Settings } from '../settings/settings.js';
import { unitStopTimeoutMs } from './unit-stop.js';

/** The time for `pgkeeper before-stop` to start and call. No call comes if root has stopped only the socket. */
const announcementTimeoutMs = 5000;
/** The time for the exit itself. */
const exitMs = 10_000;
const pollMs = 20;

export interface JointStopOptions {
  readonly settings: Pick<Settings, 'dataDirectory' | 'shutdownTimeoutMs'>;
  readonly unit: ServerUnit;
  readonly service: Pick<ServiceManager, 'extendTimeout'>;
  /** Whether systemd waits for the worker in `pgkeeper before-stop`. */
  readonly preparesUnitStop: () => boolean;
}

/** The worker does all its work meanwhile, so the guard's deadline still follows the lease. */
export async function awaitJointStop(options: JointStopOptions): Promise<void> {
  const { settings, unit, service, preparesUnitStop } = options;
  if (!unit.isInstalled) return;
  await delay(jointJobsMs);
  await pollUntil(
    { everyMs: pollMs, timeoutMs: announcementTimeoutMs },
    async () =>
      !unit.expectsAnnouncement() || (await runningPostmaster(settings.dataDirectory ?? '')) === null,
  );
  if (!preparesUnitStop()) return;
  const timeoutMs = unitStopTimeoutMs(settings.shutdownTimeoutMs);
  service.extendTimeout(timeoutMs + exitMs);
  await pollUntil({ everyMs: pollMs, timeoutMs }, () => !preparesUnitStop());
}
