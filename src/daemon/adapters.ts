/** Creates the adapters through which the core reaches the servers, the guard and the disk. */

import { failoverTimeMs, loginTimeoutMs, pollTimeoutMs } from '../core/model/types.js';
import type { Emit, Ports } from '../ports.js';
import { DiskNotices } from '../postgres/reports/disk-notices.js';
import { GateLink } from '../postgres/voting/gate-link.js';
import { PostgresNotifications } from '../postgres/voting/notifications.js';
import { PostgresProbe } from '../postgres/voting/probe.js';
import { PostgresVoterSessions } from '../postgres/voting/voter-sessions.js';
import { systemClock } from '../process/clock.js';
import { CpuWait } from '../process/cpu-wait.js';
import { Disk } from '../process/disk/disk.js';
import { DiskProbe } from '../process/disk/disk-probe.js';
import { markTimeoutMs } from '../process/disk/frozen-fence.js';
import { completeForkSegment } from '../process/fork-segment.js';
import { GuardLink } from '../process/guard/guard-link.js';
import { LocalServer } from '../process/own-server.js';
import { PostmasterProgress } from '../process/postmaster-progress.js';
import { WalTail } from '../process/wal-tail.js';
import { WatcherReader } from '../process/watcher.js';
import { runtimePath } from '../terminal/runtime-path.js';
import { messageOf } from '../text/error-text.js';
import type { LiveSettings } from './live-settings.js';
import type { Host } from './worker-host.js';

export interface Adapters {
  readonly ports: Omit<Ports, 'hooks' | 'pools' | 'warming' | 'log'>;
  readonly server: LocalServer;
  readonly disk: Disk;
  readonly diskProbe: DiskProbe;
}

/** `isServing`: the server runs and is a node of a cluster, so the disk probe may write. */
export function createAdapters(
  { control, logger }: Host,
  live: LiveSettings,
  {
    isServing,
    isMaster,
    isStarved,
    isAtRest,
    isStill,
  }: Readonly<Record<'isServing' | 'isMaster' | 'isStarved' | 'isAtRest' | 'isStill', () => boolean>>,
  emit: Emit,
  onPayload: (payload: string) => void,
): Adapters {
  const { nodeName, ownConninfo } = live.settings;
  const timeoutMs = (): number => pollTimeoutMs(live.core);
  const dataDirectory = (): string => live.settings.dataDirectory ?? '';
  const walTail = new WalTail(dataDirectory());
  const progress = new PostmasterProgress(dataDirectory);
  const disk = new Disk(dataDirectory(), true);
  const server = new LocalServer(control, { nodeName, ownConninfo, disk }, emit);
  const notices = new DiskNotices(nodeName, () =>
    server.nodes().map(({ name, conninfo }) => (name === nodeName ? ownConninfo : conninfo)),
  );
  const diskProbe = new DiskProbe({
    disk,
    emit,
    failoverMs: () => failoverTimeMs(live.core),
    mayWrite: isServing,
    isRare: () => (isMaster() ? isStarved() || isStill() : isAtRest()),
    warn: (message) => logger.warn(message),
    onTroubles: (troubles) => notices.show(troubles),
  });
  const cpuWait = new CpuWait();
  const voters = new PostgresVoterSessions(
    {
      nodeName,
      ownConninfo,
      leaseTtlMs: () => live.settings.leaseTtlMs,
      connectTimeoutMs: timeoutMs,
      startupTimeoutMs: () => loginTimeoutMs(live.core),
      lacksCpu: (backend) => cpuWait.isStarved([process.pid, backend ?? process.pid], performance.now()),
      storedSync: () => live.kept.storedSync(),
      endsWithinRecord: (poll) => walTail.endsWithinRecord(poll),
      beforePromotion: () =>
        completeForkSegment(dataDirectory()).catch((error: unknown) =>
          logger.warn(`could not verify the first WAL segment of the newest timeline: ${messageOf(error)}`),
        ),
      warn: (message) => logger.warn(message),
    },
    emit,
  );
  void server.postmaster.run(isMaster, () => voters.cut(nodeName, 'the postmaster has died'));
  const ports: Adapters['ports'] = {
    clock: systemClock,
    voters,
    probe: new PostgresProbe(ownConninfo, () => progress.isEvident(), emit),
    guard: new GuardLink({
      dataDirectory,
      command: [
        runtimePath(),
        process.argv[1] ?? '',
        'guard',
        '-D',
        dataDirectory(),
        '--node-name',
        nodeName,
      ],
      environment: () => ({ PGKEEPER_LOG_FORMAT: live.settings.logFormat }),
      log: (message) => logger.warn(message),
      isDiskStalled: () => disk.waitingMs('data') > markTimeoutMs,
    }),
    gate: new GateLink({
      ownConninfo,
      recompute: () => emit({ kind: 'wake' }),
      warn: (message) => logger.warn(message),
    }),
    watcher: new WatcherReader(),
    notifications: new PostgresNotifications(ownConninfo, timeoutMs, emit, onPayload),
    server,
  };
  return { ports, server, disk, diskProbe };
}
