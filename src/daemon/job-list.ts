/**
 * The worker's periodic jobs, and the events that bring them forward. No job makes a failover decision. The lease, the
 * guard, the disk probe and role_command have their own timers, so that a fault of the scheduler cannot affect them.
 * Backups, restores, proxies and `check` have theirs in the feature.ts of their folders.
 */

import type { ReasonRecord } from '../core/model/reasons.js';
import { hasZones } from '../core/model/zones.js';
import type { RoleRequest } from '../http/route.js';
import { isCalmNode, soonMs, stillMs, upkeepMs } from '../jobs/feature.js';
import type { Job, Next } from '../jobs/scheduler.js';
import type { Situation } from '../jobs/situation.js';
import { formatZoneNotice } from '../postgres/reports/zone-notice.js';
import { dryRunEpoch } from '../postgres/voting/dry-run.js';
import { staleNotice } from '../postgres/voting/stale-notice.js';
import { collectGarbage } from '../process/collect-garbage.js';
import { lookForOriginal } from './copied-node.js';
import { type JobOptions, type Parts, partsOf } from './job-parts.js';
import { httpTokenEveryMs } from './jobs/http-token.js';
import { sampleLag } from './jobs/lag-sampler.js';
import { loginPeriods } from './jobs/login-watch.js';
import { ownFilesEveryMs } from './jobs/own-files.js';

/** An election promotes a standby. An operator promotes a replica whose upstream is lost. */
const mayBePromoted = ({ state }: Situation): boolean =>
  state.name === 'standby:electing' || state.name === 'replica:waiting';

export class JobList {
  readonly parts: Parts;
  readonly #options: JobOptions;
  #version: number | undefined;
  #isStale = false;
  #seesLapse = false;

  constructor(options: JobOptions) {
    this.#options = options;
    this.parts = partsOf(options, () => this.#upkeepSoon());
  }

  start(): void {
    this.#options.scheduler.start(jobsOf(this.#options, this.parts));
  }

  onSituation(before: Situation, now: Situation): void {
    const { scheduler } = this.#options;
    const { sessionOnMaster, slots, logical, space, streaming } = this.parts;
    const { masterLeaves, nodes } = now.view;
    slots.show(before, now);
    for (const feature of this.parts.features) feature.onSituation?.(before, now);
    this.parts.readiness.onSituation(now);
    if (now.state.role !== before.state.role) scheduler.wake('readiness', loginPeriods.soonMs);
    if (masterLeaves && !before.view.masterLeaves) {
      sessionOnMaster.end();
      this.parts.diagnosis.stop();
      if (now.isMaster) scheduler.endSession();
    }
    if (!now.isCalm) for (const part of [logical, space]) part.interrupt();
    this.parts.keepWarm.review();
    if (now.isMaster) streaming.stop();
    if (!mayBePromoted(now)) this.parts.promotion.reset();
    if (masterLeaves || now.state.name === 'standby:electing') streaming.interrupt();
    if (now.isCalm && !before.isCalm) scheduler.wake('logical-slots', soonMs / 2);
    if (now.takesRequests && !before.takesRequests) scheduler.wake('requests', soonMs / 4);
    if (nodes !== before.view.nodes || now.isCalm !== before.isCalm) this.#upkeepSoon();
  }

  onDecision(record: ReasonRecord): void {
    this.parts.startWatch.onDecision(record);
    this.parts.removal.onDecision(record);
    this.parts.readiness.onDecision(record);
    this.parts.rebuilds.onDecision(record);
    this.parts.outcomes.onDecision(record);
    for (const feature of this.parts.features) feature.onDecision?.(record);
  }

  /** A fact of the worker report has changed outside the jobs. */
  onReport(): void {
    void this.parts.logins.publish().then(() => this.parts.diagnosis.refresh());
  }

  onRoleCheck(asked: Pick<RoleRequest, 'query' | 'address'>): void {
    for (const feature of this.parts.features) feature.onRoleCheck?.(asked);
  }

  onNotification(payload: string): void {
    for (const feature of this.parts.features) feature.onNotification?.(payload);
  }

  /** A reader of pgkeeper.health waits for the diagnosis of a new cluster state. */
  onTurn(): void {
    const { worker, scheduler } = this.#options;
    scheduler.setChangedAt(worker.changedAt());
    if (worker.isStale() !== this.#isStale) scheduler.resume('stale-data');
    this.#isStale = worker.isStale();
    if (worker.seesLapse() && !this.#seesLapse)
      for (const job of ['logins', 'readiness'] as const) scheduler.wake(job, 0);
    this.#seesLapse = worker.seesLapse();
    if (worker.registry?.version === this.#version) return;
    this.#version = worker.registry?.version;
    scheduler.wake('diagnosis', 50);
    if (worker.registry !== null) this.parts.logins.onNewRegistry(worker.registry);
  }

  /** A reload may have changed pg_hba.conf, a certificate or a setting that an election needs. */
  onReload(): void {
    const { scheduler } = this.#options;
    for (const feature of this.parts.features) feature.onReload?.();
    this.parts.logins.soon();
    this.parts.diskUsage.onReload();
    this.parts.readiness.onReload();
    scheduler.wake('own-files', soonMs);
    scheduler.wake('http-token', 0);
    scheduler.wake('readiness', loginPeriods.soonMs);
  }

  onSettings(): void {
    for (const feature of this.parts.features) feature.onSettings?.();
    this.parts.keepWarm.review();
    this.#upkeepSoon();
    // The other nodes learn the new settings from this job.
    this.#options.scheduler.wake('housekeeping', 0);
    this.#options.scheduler.resume('durability');
  }

  /**
   * Standbys run after the master, which creates the slots that they need. Their delay is random, because each
   * restarts its WAL receiver.
   */
  #upkeepSoon(): void {
    const { scheduler, situation } = this.#options;
    const inMs = situation().isMaster ? soonMs : (1.5 + Math.random()) * soonMs;
    for (const name of ['housekeeping', 'slots', 'dry-run'] as const) scheduler.wake(name, inMs);
    for (const feature of this.parts.features) feature.onUpkeep?.(inMs);
  }
}

function jobsOf(options: JobOptions, parts: Parts): readonly Job[] {
  const { scheduler, host, worker, settings, situation, onCopy } = options;
  const { takeOver, space, housekeeping, slots, logical, restarts, clusterSettings } = parts;
  const { durability, hostWatch, addresses, streaming, logins, clusterStart, upgrades } = parts;
  const isCalmMaster = (): boolean => isCalmNode(situation()) && situation().isMaster;
  const lag = { settings, logger: host.logger, warnings: scheduler.warnings, mayWrite: isCalmMaster };
  return [
    {
      name: 'take-over',
      first: 0,
      everyMs: 5000,
      // A server grants no vote for lease_ttl after its start. The first answer should come before that.
      busyMs: 250,
      isFixed: true,
      run: () => takeOver.run(),
    },
    {
      name: 'second-master',
      everyMs: 15_000,
      when: isCalmMaster,
      run: (withSession) => parts.secondMaster.run(withSession),
    },
    { name: 'removal', everyMs: 5000, busyMs: 500, servesCommands: true, run: () => parts.removal.run() },
    {
      name: 'copied-node',
      first: 1000,
      everyMs: 5000,
      busyMs: 1000,
      isFixed: true,
      // The guard would kill a master whose worker leaves. Its lease shows that it is the node.
      run: () => (worker.view().leaseLeftMs > 0 ? 'asleep' : lookForOriginal(settings(), onCopy)),
    },
    {
      name: 'shutdown',
      everyMs: 500,
      isFixed: true,
      run: (withSession) => parts.shutdown.run(withSession),
      stop: () => parts.shutdown.stop(),
    },
    {
      name: 'other-shutdowns',
      everyMs: 2000,
      stillMs: 4000,
      when: () => !worker.isStarved(),
      run: () => parts.shutdown.probeOthers(),
    },
    {
      name: 'room',
      everyMs: 1000,
      busyMs: 250,
      isFixed: true,
      run: (withSession) => space.run((work, mayRun) => slots.alone(() => withSession(work, mayRun))),
      stop: () => {
        space.stop();
        parts.sessionOnMaster.end();
      },
    },
    {
      name: 'housekeeping',
      servesCommands: true,
      first: 0,
      // It notices a reload by hand, which must take effect within 10 s.
      everyMs: upkeepMs / 2,
      stillMs,
      busyMs: 1000,
      run: (withSession) => withSession((client, isSpare) => housekeeping.run(client, isSpare)),
    },
    {
      name: 'disk-usage',
      everyMs: upkeepMs,
      // A rewind or a copy may be changing the files.
      when: () => situation().isServing,
      run: (withSession) => parts.diskUsage.run(withSession),
    },
    { name: 'log-file', first: 'asleep', everyMs: upkeepMs, run: () => housekeeping.noteLogFile() },
    {
      name: 'own-files',
      first: 0,
      everyMs: ownFilesEveryMs,
      // A rewind or a copy may be changing the files.
      run: (withSession) =>
        situation().isServing && situation().isCalm ? parts.ownFiles.run(withSession) : soonMs,
    },
    {
      name: 'http-token',
      first: 0,
      everyMs: httpTokenEveryMs,
      busyMs: 1000,
      run: () => parts.httpToken.run(),
    },
    {
      name: 'slots',
      everyMs: upkeepMs,
      stillMs,
      when: () => slots.mayRun(),
      run: (withSession) => slots.run(withSession),
      stop: () => parts.sessionOnMaster.end(),
    },
    {
      name: 'logical-slots',
      first: 'asleep',
      everyMs: 5000,
      busyMs: 1000,
      run: () => logical.run(),
      stop: () => logical.interrupt(),
    },
    {
      name: 'dry-run',
      everyMs: upkeepMs,
      stillMs,
      when: () => slots.keepsSlots() && !situation().isMaster,
      run: async (): Promise<Next> => {
        await dryRunEpoch();
        return 'asleep';
      },
    },
    {
      name: 'requests',
      servesCommands: true,
      everyMs: 3000,
      stillMs,
      // A command probes every worker before its real request.
      busyMs: 500,
      busyForMs: 60_000,
      when: () => situation().takesRequests,
      run: (withSession) => withSession(async (client) => ((await restarts.poll(client)) ? 'busy' : 'idle')),
    },
    {
      name: 'settings',
      servesCommands: true,
      everyMs: 2000,
      stillMs,
      // The next step of `pgkeeper set` or `pgkeeper hba` follows at once.
      busyMs: 250,
      busyForMs: 10_000,
      when: () => isCalmNode(situation()) && clusterSettings.isDue(),
      run: (withSession) => withSession((client) => clusterSettings.run(client)),
    },
    {
      name: 'lag',
      // Old samples are deleted also while sampling is off.
      everyMs: () => settings().lagHistoryIntervalMs || 60_000,
      when: isCalmMaster,
      run: (withSession) => withSession((client) => sampleLag(client, lag)),
    },
    ...parts.features.flatMap(({ jobs }) => jobs),
    {
      name: 'keep-warm',
      everyMs: 5000,
      when: () => parts.keepWarm.isWanted(),
      run: () => parts.keepWarm.run(),
      stop: () => parts.keepWarm.stop(),
    },
    { name: 'durability', everyMs: 500, stillMs, run: () => durability.run(), stop: () => durability.stop() },
    {
      name: 'zones',
      everyMs: 1000,
      stillMs,
      run: () =>
        parts.zoneNotice.show(
          formatZoneNotice(settings().zoneMode, hasZones(worker.registry ?? { nodes: [] })),
        ),
      stop: () => void parts.zoneNotice.show(null),
    },
    {
      name: 'stale-data',
      everyMs: 500,
      isFixed: true,
      run: async (): Promise<Next> => {
        const isStale = worker.isStale();
        await parts.staleNotice.show(isStale ? staleNotice : null);
        return isStale || worker.isStale() ? 'idle' : 'asleep';
      },
      stop: () => void parts.staleNotice.show(null),
    },
    {
      name: 'host',
      first: 0,
      everyMs: 2000,
      run: () => hostWatch.run(),
      stop: () => hostWatch.stop(),
    },
    { name: 'socket', first: 0, everyMs: 2000, stillMs: upkeepMs, run: () => logins.watchSocket() },
    {
      name: 'addresses',
      first: 0,
      everyMs: 2000,
      when: () => situation().state.name !== 'rejoining',
      run: () => addresses.run(),
      stop: () => addresses.stop(),
    },
    {
      name: 'listening',
      everyMs: 5000,
      stillMs: upkeepMs,
      when: () => !situation().state.isChanging,
      run: () => parts.listening.run(),
      stop: () => parts.listening.stop(),
    },
    {
      name: 'streaming',
      everyMs: 1000,
      stillMs,
      when: () => !situation().isMaster,
      run: () => streaming.run(),
      stop: () => streaming.stop(),
    },
    {
      name: 'promotion',
      everyMs: 1000,
      stillMs,
      isFixed: true,
      when: () => mayBePromoted(situation()),
      run: (withSession) => withSession((client) => parts.promotion.run(client)),
    },
    {
      name: 'logins',
      first: loginPeriods.soonMs,
      everyMs: loginPeriods.everyMs,
      when: () => !worker.isStarved(),
      run: () => logins.run(),
      stop: () => logins.stop(),
    },
    {
      name: 'readiness',
      first: loginPeriods.soonMs,
      everyMs: loginPeriods.everyMs,
      when: () => !worker.isStarved(),
      run: (withSession) => parts.readiness.run(withSession),
      stop: () => parts.readiness.stop(),
    },
    {
      name: 'password',
      // After ALTER ROLE, every new login fails until this job has run. So a starved worker must not postpone it.
      isFixed: true,
      first: 0,
      everyMs: 4000,
      busyMs: 1000,
      run: () => parts.password.run(),
      stop: () => parts.password.stop(),
    },
    {
      name: 'start-failure',
      first: 'asleep',
      everyMs: 2000,
      run: () => parts.startWatch.run(),
      stop: () => parts.startWatch.stop(),
    },
    {
      name: 'findings',
      first: 'asleep',
      everyMs: upkeepMs,
      run: (withSession) => parts.findings.run(withSession),
    },
    {
      name: 'outcomes',
      first: 'asleep',
      everyMs: 1000,
      run: (withSession) => parts.outcomes.run(withSession),
    },
    // A starved worker must still withdraw its diagnosis before a switchover.
    {
      name: 'diagnosis',
      servesCommands: true,
      everyMs: 1000,
      stillMs: 4000,
      busyMs: 250,
      run: () => parts.diagnosis.run(),
      stop: () => parts.diagnosis.stop(),
    },
    {
      name: 'rebuild',
      servesCommands: true,
      everyMs: 3000,
      stillMs,
      busyMs: 1000,
      when: () => {
        const { isMaster, isCalm, state, view } = situation();
        return !isMaster && !view.masterLeaves && !worker.isIdle() && (isCalm || state.role === null);
      },
      run: () => parts.rebuilds.run(),
      stop: () => parts.sessionOnMaster.end(),
    },
    {
      name: 'garbage',
      first: 15_000,
      everyMs: 120_000,
      when: () => worker.isAtRest(),
      run: () => {
        collectGarbage();
        return 'idle';
      },
    },
    { name: 'cluster-start', first: 0, everyMs: 200, run: () => clusterStart.run() },
    {
      name: 'upgrade',
      first: 0,
      everyMs: 500,
      busyMs: 150,
      run: () => upgrades.run(),
      stop: () => upgrades.stop(),
    },
  ];
}
