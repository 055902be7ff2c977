/**
 * The worker while it takes part in the cluster. It connects the core, the jobs, the hooks and the listener, and
 * handles signals. It contains none of the worker's decisions.
 */

import { howToSee, seesServer, whyUnseen } from '../cluster/connection/unseen-server.js';
import type { Note } from '../core/model/reasons.js';
import { failoverTimeMs } from '../core/model/types.js';
import type { NodeView } from '../core/node-view.js';
import { HeldChecks } from '../http/held-checks.js';
import { DecisionTally } from '../http/metrics/decision-tally.js';
import { clusterIdOf } from '../http/own-cluster.js';
import { Scheduler } from '../jobs/scheduler.js';
import { situationAtStart, situationOf } from '../jobs/situation.js';
import { decisionLog, type Logger } from '../logging.js';
import type { Emit } from '../ports.js';
import type { DiskProbe } from '../process/disk/disk-probe.js';
import { leaveSignal } from '../process/single-worker.js';
import { markStopped } from '../process/stop-mark.js';
import type { ServiceManager } from '../process/systemd/service-manager.js';
import { isConfirmedMaster, WatcherReader } from '../process/watcher.js';
import type { LoadedSettings, LoadRequest } from '../settings/load.js';
import type { Settings } from '../settings/settings.js';
import { type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { programVersion } from '../terminal/version.js';
import { parseState } from '../text/worker-state.js';
import { Worker, type WorkerView } from '../worker/worker.js';
import { createAdapters } from './adapters.js';
import { createHooks, type NodeHooks } from './hooks/node-hooks.js';
import { HttpService } from './http/http-service.js';
import { JobList } from './job-list.js';
import type { JobName } from './job-parts.js';
import { awaitJointStop } from './joint-stop.js';
import { LiveSettings, outerSourceOf } from './live-settings.js';
import { lossSearch } from './loss-search.js';
import { Routing } from './routing.js';
import { shownSettings } from './shown-settings.js';
import { handOver } from './switchover-at-stop.js';
import { targetWarming } from './target-warming.js';
import {
  beforeHostStop,
  beforeUnitStop,
  beforeWorkerStop,
  type UnitStopOptions,
  unitStopTimeoutMs,
} from './unit-stop.js';
import { shippedWatchdogMs, watchdogTimeMs } from './watchdog-time.js';
import { type Host, stopSignals } from './worker-host.js';

/** Closing the sessions takes a moment, but a hung server must not keep the worker from exiting. */
const stopTimeoutMs = 3000;
/**
 * After this time the worker reports ready in any case, so that systemd does not wait for a server that is
 * down, or for votes.
 */
const readyTimeoutMs = 10_000;

type Outcome = ExitCode | 'leaves-cluster';

export class Daemon {
  readonly #host: Host;
  readonly #logger: Logger;
  readonly #service: ServiceManager;
  readonly #scheduler: Scheduler<JobName>;
  readonly #live: LiveSettings;
  readonly #hooks: NodeHooks;
  readonly #diskProbe: DiskProbe;
  readonly #worker: Worker;
  readonly #jobs: JobList;
  readonly #http: HttpService;
  readonly #routing: Routing;
  readonly #heldChecks = new HeldChecks(
    () => this.#viewForClients(),
    () => failoverTimeMs(this.#live.core),
  );
  readonly #handover: boolean;
  #situation = situationAtStart;
  #stopping = false;
  #told = false;
  #preparesUnitStop = false;
  #end: (outcome: Outcome) => void = () => undefined;

  constructor(
    request: LoadRequest,
    loaded: LoadedSettings,
    host: Host,
    settings: Settings,
    handover: boolean,
  ) {
    const { logger } = host;
    this.#host = host;
    this.#logger = logger;
    this.#service = host.service;
    this.#handover = handover;
    const isStarved = (): boolean => this.#worker.isStarved();
    this.#scheduler = new Scheduler({
      ownConninfo: settings.ownConninfo,
      logger,
      isStarved,
      testPeriods: process.env['PGKEEPER_TEST_PERIODS'],
    });
    this.#live = new LiveSettings(loaded, settings, {
      request,
      logger,
      warnings: this.#scheduler.warnings,
      // The server was down when this worker started, so this check is still due.
      onServerFound: () => void this.#endUnlessSeen(),
      onReload: (hasChanged) => this.#takeSettings(hasChanged),
    });
    this.#hooks = createHooks(
      () => this.settings,
      () => this.#worker,
      () => this.#situation.isStopping(),
      logger,
      () => this.#jobs.onReport(),
    );
    this.#routing = new Routing({
      settings: () => this.settings,
      failoverMs: () => failoverTimeMs(this.#live.core),
      watcher: new WatcherReader(),
      isConfirmedMaster: () => isConfirmedMaster(this.settings.dataDirectory ?? ''),
      onChange: (needsWorker) => this.#worker.setRouting(needsWorker),
      log: (message) => logger.info(message),
    });
    const tally = new DecisionTally();
    const log = decisionLog(logger, (record) => {
      tally.add(record);
      this.#hooks.removal.review();
      this.#hooks.event.take(record);
      this.#jobs.onDecision(record);
    });
    // The adapters send no event before the worker has started.
    let toWorker: Emit = () => undefined;
    const emit: Emit = (event) => toWorker(event);
    const { ports, server, disk, diskProbe } = createAdapters(
      host,
      this.#live,
      {
        isServing: () => this.#situation.isServing,
        isMaster: () => this.#situation.isMaster,
        isStarved,
        isAtRest: () => this.#worker.isAtRest(),
        isStill: () => this.#worker.isStill(),
      },
      emit,
      (payload) => this.#jobs.onNotification(payload),
    );
    this.#diskProbe = diskProbe;
    const warming = targetWarming(
      { ...settings, conninfoOf: (node) => this.#worker.conninfoOf(node), situation: () => this.#situation },
      emit,
    );
    const losses = lossSearch(
      {
        ownConninfo: settings.ownConninfo,
        dataDirectory: () => disk.dataDirectory,
        isStopping: () => this.#situation.isStopping(),
      },
      emit,
    );
    this.#worker = new Worker(
      this.#live.core,
      (receive) => {
        toWorker = receive;
        return { ...ports, ...this.#hooks.portsFor(emit), losses, warming, log };
      },
      (view) => this.#show(view),
      () => {
        this.#hooks.role.check();
        this.#jobs.onTurn();
        this.#diskProbe.review();
        this.#routing.review(performance.now());
        this.#heldChecks.review();
        this.#fitWatchdog();
      },
    );
    this.#jobs = new JobList({
      scheduler: this.#scheduler,
      host,
      worker: this.#worker,
      server,
      disk,
      settings: () => this.settings,
      situation: () => this.#situation,
      sources: request,
      binDirectoryFrom: outerSourceOf(loaded, 'bin_directory'),
      eventHook: this.#hooks.event,
      poolConsoles: this.#hooks.poolConsoles,
      unresumedPools: this.#hooks.unresumedPools,
      lastTakeover: () => tally.lastTakeover,
      listenerDates: () => this.#http.endDates(),
      listenerError: () => this.#http.error,
      onHttpToken: () => this.#http.reloadToken(),
      onAnswer: (reloaded) => this.#live.onAnswer(reloaded),
      onStoredSettings: (lines) => this.#live.kept.takeStored(lines),
      onTakeOver: (registry) => emit({ kind: 'taken-over', registry }),
      onCopy: ({ message, hints }) => this.#refuse(`${message}. ${hints.join(' ')}`),
      onServerShutdown: () => this.#heldChecks.review(),
      leave: () => this.#end('leaves-cluster'),
      stopForCluster: (endsPause) => this.#stopForCluster(endsPause),
    });
    this.#http = new HttpService(
      {
        view: () => this.#viewForClients(),
        heldChecks: this.#heldChecks,
        // A request must not run a turn: the listener would catch the error of a broken invariant.
        isLive: () => !this.#stopping,
        clusterName: () => this.settings.clusterName || 'pgkeeper',
        systemIdentifier: () => this.#worker.registry && clusterIdOf(this.#worker.registry),
        version: programVersion(),
        removal: () => this.#hooks.removal.peek(),
        hasPatroniMetrics: () => this.settings.patroniMetrics,
        onRoleCheck: (asked) => {
          this.#jobs.onRoleCheck(asked);
          this.#routing.askers.add(asked, performance.now());
        },
        tally,
        settings: () => this.settings,
        otherNodes: () => this.#worker.otherNodes(),
        hostConditions: () => this.#jobs.parts.hostWatch.conditions,
        backup: () => this.#jobs.parts.backups.watch.status(),
        logins: () => this.#jobs.parts.logins.figures,
        registered: () => this.#worker.registry?.nodes ?? [],
        poolTakesClients: () => this.#jobs.parts.proxies.takesClients(),
        findings: () => this.#jobs.parts.findings.figures,
      },
      this.#logger,
      () => this.#jobs.parts.logins.soon(),
    );
    const { watchdogMs } = this.#service;
    if (watchdogMs !== null && watchdogMs !== shippedWatchdogMs && watchdogMs > settings.leaseTtlMs / 2)
      this.#logger.warn(
        `WatchdogSec (${watchdogMs} ms) is more than half of lease_ttl (${settings.leaseTtlMs} ms): a hung worker would cause a failover${settings.workerGraceMs > 0 ? ' whenever worker_grace does not apply' : ''}`,
      );
  }

  get settings(): Settings {
    return this.#live.settings;
  }

  reload(): void {
    this.#live.reload();
  }

  note(note: Note): void {
    this.#worker.note(note);
  }

  async beforeUnitStop(): Promise<void> {
    this.#preparesUnitStop = true;
    await beforeUnitStop(this.#stopOptions("systemd stops the server's unit")).catch((error: unknown) =>
      this.#logger.warn(String(error)),
    );
    this.#preparesUnitStop = false;
  }

  #viewForClients(): NodeView {
    return this.#jobs.parts.shutdown.forNewClients(
      this.#routing.forNewClients(this.#worker.view(), performance.now()),
    );
  }

  #stopOptions(cause: string): UnitStopOptions {
    return {
      ...this.#host,
      cause,
      settings: () => this.settings,
      isMaster: () => this.#situation.isMaster,
      watch: this.#jobs.parts.hostWatch,
      log: (message) => this.#logger.info(message),
    };
  }

  /** Without a pause, the guard would kill a master whose worker has left. */
  #stopForCluster(endsPause: boolean): void {
    if (this.#situation.isMaster && !this.#worker.view().isPaused)
      throw new Error('the cluster is not paused');
    markStopped(this.settings.dataDirectory ?? '', endsPause);
    this.#end('leaves-cluster');
  }

  run(): Promise<Outcome> {
    return new Promise((resolve) => {
      const end = (outcome: Outcome) => {
        if (this.#stopping) return;
        this.#stopping = true;
        this.#scheduler.stop();
        this.#http.configure(null);
        this.#diskProbe.stop();
        const goesOn = outcome === 'leaves-cluster';
        if (!goesOn) endWatch();
        const ended = (): void => {
          endWatch();
          if (goesOn) for (const signal of stopSignals) process.off(signal, onSignal);
          process.off('SIGHUP', onHangUp).off(leaveSignal, onLeave);
          resolve(goesOn && this.#told ? exitCodes.done : outcome);
        };
        const bound = new Promise((done) => setTimeout(done, stopTimeoutMs).unref());
        const stopped = Promise.all([this.#stopWorker(), goesOn || this.#service.stopping()]);
        Promise.race([stopped, bound]).then(ended, ended);
      };
      this.#end = end;
      const onSignal = (signal: NodeJS.Signals): void => {
        this.#logger.info({ signal }, `worker stops: ${signal}`);
        // A second signal does not wait.
        const first = !this.#told;
        this.#told = true;
        if (first) void this.#beforeExit().then(() => end(exitCodes.done));
        else end(exitCodes.done);
      };
      const onLeave = (): void => {
        this.#told = true;
        this.#host.control.keepStandbyDown();
        void beforeHostStop(this.#stopOptions('this node stops')).then(() => end(exitCodes.done));
      };
      const onHangUp = (): void => {
        this.#service.reloading();
        this.#live.reload(() => this.#service.reloaded());
      };
      for (const signal of stopSignals) process.on(signal, onSignal);
      process.on('SIGHUP', onHangUp).once(leaveSignal, onLeave);
      this.#logger.info(shownSettings(this.settings), `settings: T = ${failoverTimeMs(this.#live.core)} ms`);
      this.#worker.start();
      this.#jobs.start();
      this.#http.configure(this.settings.http);
      this.#diskProbe.check();
      const endWatch = this.#service.watch(() => this.#stopping || this.#worker.takesTurns());
      setTimeout(() => this.#service.ready(), readyTimeoutMs).unref();
    });
  }

  /** A master's worker does not wait for its hooks: the lease is running out until the next worker starts. */
  async #stopWorker(): Promise<void> {
    const isMaster = parseState(this.#worker.view().state).role === 'master';
    const announced = this.#hooks.role.stop();
    await this.#worker.stop();
    if (!isMaster) await Promise.all([announced, this.#hooks.event.idle(), this.#jobs.parts.restarts.idle()]);
  }

  async #beforeExit(): Promise<void> {
    const log = (message: string): void => this.#logger.info(message);
    await awaitJointStop({
      ...this.#host,
      settings: this.settings,
      preparesUnitStop: () => this.#preparesUnitStop,
    }).catch((error: unknown) => this.#logger.warn(String(error)));
    if (this.#handover) return handOver(this.settings, () => this.#situation.state, log);
    const { handoverOnWorkerStop, shutdownTimeoutMs } = this.settings;
    const hasSuccessors = this.#situation.isMaster && this.#worker.otherNodes().length > 0;
    if (!handoverOnWorkerStop || !hasSuccessors || !this.#host.unit.stopsOnlyWorker()) return;
    this.#service.extendTimeout(unitStopTimeoutMs(shutdownTimeoutMs));
    await beforeWorkerStop(
      this.#stopOptions('systemd stops the worker'),
      () => this.#situation.state.name === 'standby:connected',
    );
  }

  /**
   * Sets the process title as the original pg_keeper does: `pg_keeper: n1 (master:connected, 3)`. ps cuts it
   * to the length of the command line.
   */
  #show(view: WorkerView): void {
    const before = this.#situation;
    this.#situation = situationOf(view, () => this.#told || this.#preparesUnitStop);
    this.#jobs.onSituation(before, this.#situation);
    // Probe the disk at once: a full disk that crashed the server may have room again after the restart.
    if (this.#situation.isServing !== before.isServing) this.#diskProbe.check();
    const text = `${this.settings.nodeName} (${view.state}, ${view.nodes})`;
    process.title = `pg_keeper: ${text}`;
    this.#service.status(text);
    // systemd may restart the server as soon as the worker is ready. A master survives that only with its lease.
    if (view.hasRole && !view.isClaiming) this.#service.ready();
  }

  #fitWatchdog(): void {
    const { watchdogMs } = this.#service;
    if (watchdogMs === null) return;
    const { leaseTtlMs, workerGraceMs } = this.settings;
    const isSpared = !this.#routing.needsWorker && this.#worker.hasPermit();
    this.#service.setWatchdog(
      watchdogTimeMs(watchdogMs, leaseTtlMs, this.#situation.isMaster, isSpared ? workerGraceMs : 0),
    );
  }

  #takeSettings(hasChanged: boolean): void {
    if (!this.#stopping) this.#http.configure(this.settings.http);
    this.#jobs.onReload();
    if (!hasChanged) return;
    this.#worker.changeSettings(this.#live.core);
    this.#fitWatchdog();
    this.#jobs.onSettings();
  }

  async #endUnlessSeen(): Promise<void> {
    const { ownConninfo, dataDirectory } = this.settings;
    if (!(await seesServer(ownConninfo, dataDirectory ?? ''))) this.#refuse(`${whyUnseen}. ${howToSee}`);
  }

  #refuse(reason: string): void {
    this.#logger.fatal(reason);
    this.#end(exitCodes.refused);
  }
}
