/**
 * `pgkeeper worker`: wires the settings, the core and the adapters together, and handles signals. It contains
 * none of the worker's decisions.
 */

import { setFlagsFromString } from 'node:v8';
import { howToSee, seesServer, whyUnseen } from '../cluster/connection/unseen-server.js';
import { usableSettings } from '../cluster/connection/usable-settings.js';
import { slotNameOf } from '../core/formats/slot-names.js';
import type { Note } from '../core/model/reasons.js';
import { type CoreSettings, pollDeadlineMs, startupPolls } from '../core/model/types.js';
import { DecisionTally } from '../http/metrics/decision-tally.js';
import { decisionLog, type Logger } from '../logging.js';
import type { Emit, Ports } from '../ports.js';
import { DiskNotices } from '../postgres/reports/disk-notices.js';
import { DurabilityNotice } from '../postgres/reports/durability-notice.js';
import { PgBouncerPools } from '../postgres/upkeep/pools.js';
import { GateLink } from '../postgres/voting/gate-link.js';
import { PostgresNotifications } from '../postgres/voting/notifications.js';
import { PostgresProbe } from '../postgres/voting/probe.js';
import { PostgresVoterSessions } from '../postgres/voting/voter-sessions.js';
import { logicalConsumers } from '../process/clean-stop.js';
import { systemClock } from '../process/clock.js';
import { Disk } from '../process/disk/disk.js';
import { DiskProbe } from '../process/disk/disk-probe.js';
import { markBoundMs } from '../process/disk/frozen-fence.js';
import { GuardLink } from '../process/guard/guard-link.js';
import { CommandHooks, type HookContext, runHook } from '../process/hook.js';
import { LocalServer } from '../process/own-server.js';
import { claimDataDirectory, leaveSignal } from '../process/single-worker.js';
import { isMarkedStopped, markStopped } from '../process/stop-mark.js';
import type { ServiceManager } from '../process/systemd/service-manager.js';
import { WalTail } from '../process/wal-tail.js';
import { type Heard, type LoadedSettings, type LoadRequest, loadSettings } from '../settings/load.js';
import { coreSettingsOf, type SettingName, type Settings } from '../settings/settings.js';
import { describeSource } from '../settings/sources.js';
import { CommandFailure, type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { programVersion } from '../terminal/version.js';
import type { UpgradeContext } from '../upgrade/worker/context.js';
import { dueStepOf, whileUpgrading } from '../upgrade/worker/out-of-cluster.js';
import { UpgradeService } from '../upgrade/worker/service.js';
import { Worker, type WorkerView } from '../worker/worker.js';
import { watchForOriginal } from './copied-node.js';
import { EventHook } from './hooks/event-hook.js';
import { RoleHook } from './hooks/role-hook.js';
import { HttpService } from './http/http-service.js';
import { AddressWatch } from './jobs/address-watch.js';
import { HostWatch } from './jobs/host-watch.js';
import { LoginWatch } from './jobs/login-watch.js';
import { RestartService } from './jobs/restart-service.js';
import { StreamingWatch } from './jobs/streaming-watch.js';
import { watchForTakeOver } from './jobs/take-over-watch.js';
import { WorkerUpkeep } from './jobs/upkeep.js';
import { shownSettings } from './shown-settings.js';
import { finishClusterStart, outsideCluster, startAgain, whileStopped } from './stopped-node.js';
import { handOver } from './switchover-at-stop.js';
import { beforeHostStop, beforeUnitStop, type UnitStopOptions } from './unit-stop.js';
import { shippedWatchdogMs, watchdogTimeMs } from './watchdog-time.js';
import { type Host, hostOf, stopSignals } from './worker-host.js';
import { refuseWrongPlace } from './wrong-place.js';

/** Closing the sessions takes a moment, but a hung server must not keep the worker from exiting. */
const stopBoundMs = 3000;
/**
 * After this time the worker reports ready in any case, so that systemd does not wait for a server that is
 * down.
 */
const readyBoundMs = 10_000;
/** The longest wait for the stop, and for the start, of a server that `pgkeeper restart` restarts. */
const restartBoundMs = 3_600_000;

/** Runs until a signal ends it. */
export async function runWorker(request: LoadRequest, handover = false): Promise<ExitCode> {
  // Ignore SIGHUP until the real handler is installed. By default it would end the process.
  process.on('SIGHUP', () => undefined);
  // Otherwise V8 discards the bytecode of rarely used code, such as an election, and has to compile it again
  // during a failover.
  setFlagsFromString('--no-flush-bytecode');
  let loaded = await loadSettings({ ...request, finishesCopies: true });
  let settings = usableSettings(loaded);
  const dataDirectory = settings.dataDirectory ?? '';
  let daemon: Daemon | null = null;
  if (!(await claimDataDirectory(dataDirectory, async () => daemon?.beforeUnitStop())))
    throw new CommandFailure(
      exitCodes.refused,
      `another worker runs for ${settings.dataDirectory} on this host`,
      ['To start this one instead, stop that one first (systemctl stop pgkeeper).'],
    );
  await refuseWrongPlace(loaded, settings);
  const host = hostOf(
    () => daemon?.settings ?? settings,
    (note) => daemon?.note(note),
  );
  const reloadSettings = async (): Promise<void> => {
    loaded = await loadSettings({ ...request, finishesCopies: true });
    settings = usableSettings(loaded);
  };
  // True once this process has left the cluster, for a stop, an upgrade or new addresses.
  let hasLeft = false;
  for (;;) {
    if (dueStepOf(dataDirectory, settings.nodeName) !== null) {
      const context: UpgradeContext = {
        ...host,
        dataDirectory,
        settings: () => settings,
        reloadSettings,
        startAgain: () => startAgain({ ...host, dataDirectory, nodeName: settings.nodeName }),
        outsideCluster: (work) =>
          outsideCluster(host, settings, { title: 'upgrading', status: 'major upgrade' }, work),
      };
      if (!(await whileUpgrading(context, hasLeft))) return exitCodes.done;
      await reloadSettings();
    }
    if (isMarkedStopped(dataDirectory)) {
      if (!(await whileStopped(host, settings, hasLeft))) return exitCodes.done;
      await reloadSettings();
    }
    daemon = new Daemon(request, loaded, host, settings, handover);
    const outcome = await daemon.run();
    if (outcome !== 'leaves-cluster') return outcome;
    settings = daemon.settings;
    daemon = null;
    hasLeft = true;
  }
}

type Outcome = ExitCode | 'leaves-cluster';

class Daemon {
  readonly #request: LoadRequest;
  readonly #logger: Logger;
  readonly #worker: Worker;
  readonly #host: Host;
  readonly #service: ServiceManager;
  readonly #hostWatch: HostWatch;
  readonly #streamingWatch: StreamingWatch;
  readonly #loginWatch: LoginWatch;
  readonly #addressWatch: AddressWatch;
  readonly #upkeep: WorkerUpkeep;
  readonly #upgrades: UpgradeService;
  readonly #http: HttpService;
  readonly #roleHook: RoleHook;
  readonly #eventHook: EventHook;
  readonly #durabilityNotice = new DurabilityNotice(() => ({
    ...this.#settings,
    blockingLag:
      this.#settings.maxFailoverLagBytes === null ? null : (this.#worker.view().blockingLag ?? null),
  }));
  readonly #tally = new DecisionTally();
  #diskProbe: DiskProbe | null = null;
  #restarts: RestartService | null = null;
  /** The server runs and is a node of a cluster. */
  #isServing = false;
  /** The node name, the data directory and the local conninfo keep their values from the start. */
  #settings: Settings;
  #core: CoreSettings;
  /** The settings from the server's last answer. */
  #heard: Heard | null = null;
  /** While this is false, the settings are loaded again as soon as the server answers. */
  #serverAsked = false;
  #shownState = '';
  #stopping = false;
  readonly #handover: boolean;
  #told = false;
  #loggedNotes: readonly string[] = [];
  #end: (outcome: Outcome) => void = () => undefined;

  constructor(
    request: LoadRequest,
    loaded: LoadedSettings,
    host: Host,
    settings: Settings,
    handover: boolean,
  ) {
    this.#request = request;
    this.#handover = handover;
    this.#settings = settings;
    this.#core = coreSettingsOf(settings);
    this.#hear(loaded);
    this.#host = host;
    this.#logger = host.logger;
    this.#service = host.service;
    const { nodeName, ownConninfo } = settings;
    this.#hostWatch = new HostWatch({
      ...host,
      nodeName,
      ownConninfo,
      dataDirectory: settings.dataDirectory ?? '',
      otherConninfos: () =>
        host.control.nodes().flatMap(({ name, conninfo }) => (name === nodeName ? [] : [conninfo])),
    });
    this.#streamingWatch = new StreamingWatch({
      view: () => this.#worker.view(),
      ownConninfo,
      dataDirectory: settings.dataDirectory ?? '',
      warn: (message) => this.#logger.warn(message),
    });
    this.#loginWatch = new LoginWatch({
      view: () => this.#worker.view(),
      registry: () => (this.#upkeep.view.masterLeaves ? null : this.#worker.registry),
      nodeName,
      ownConninfo,
      dataDirectory: settings.dataDirectory ?? '',
      listenerDates: () => this.#http.endDates(),
      note: (note) => this.#worker.note(note),
    });
    this.#addressWatch = new AddressWatch({
      nodeName,
      ownConninfo,
      dataDirectory: settings.dataDirectory ?? '',
      view: () => this.#worker.view(),
      startOver: () => this.#end('leaves-cluster'),
      startAsStandby: () => host.control.start(readyBoundMs, 'standby'),
      restartServer: () => host.control.restart(restartBoundMs),
      note: (note) => this.#worker.note(note),
      logger: this.#logger,
    });
    this.#upkeep = new WorkerUpkeep({
      settings: () => this.#settings,
      sources: request,
      logger: this.#logger,
      note: (note) => this.#worker.note(note),
      slotIsEverywhere: () => this.#worker.slotIsEverywhere(slotNameOf(this.#settings.nodeName)),
      masterConninfo: () => this.#worker.conninfoOf(this.#worker.view().master ?? ''),
      // Settings take effect when the server reloads, as usual in PostgreSQL. A worker that started before
      // its server reads them at the first answer.
      onAnswer: (reloaded) => {
        if (reloaded || !this.#serverAsked) this.#reload();
      },
      pollRequests: async (client) => this.#restarts?.poll(client),
    });
    this.#worker = new Worker(
      this.#core,
      (emit) => this.#ports(emit),
      (view) => this.#show(view),
      () => this.#roleHook.check(),
    );
    this.#upgrades = new UpgradeService({
      settings: () => this.#settings,
      binDirectoryFrom: outerSourceOf(loaded, 'bin_directory'),
      state: () => this.#shownState,
      holdsLease: () => this.#worker.view().leaseLeftMs > 0,
      masterConninfo: () => this.#worker.conninfoOf(this.#worker.view().master ?? ''),
      leave: () => this.#end('leaves-cluster'),
      endPause: () => this.#finishClusterStart(),
      logger: this.#logger,
    });
    this.#roleHook = new RoleHook({
      command: () => this.#outward().roleCommand,
      view: () => this.#worker.view(),
      leaseTtlMs: () => this.#settings.leaseTtlMs,
      run: (command, run) => runHook(command, run, this.#hookContext()),
      note: (note) => this.#worker.note(note),
    });
    this.#eventHook = new EventHook({
      command: () => this.#outward().eventCommand,
      view: () => this.#worker.view(),
      run: (command, run) => runHook(command, run, this.#hookContext()),
      warn: (message) => this.#logger.warn(message),
    });
    this.#http = new HttpService(
      {
        view: () => this.#worker.view(),
        // A request must not run a turn: the listener would catch the error of a broken invariant.
        isLive: () => !this.#stopping,
        clusterName: () => this.#settings.clusterName || 'pgkeeper',
        version: programVersion(),
        tally: this.#tally,
        settings: () => this.#settings,
        otherNodes: () => this.#worker.otherNodes(),
        hostConditions: () => this.#hostWatch.conditions,
        logins: () => this.#loginWatch.figures,
      },
      this.#logger,
    );
    this.#logNewNotes(loaded);
    const { watchdogMs } = this.#service;
    if (watchdogMs !== null && watchdogMs !== shippedWatchdogMs && watchdogMs > settings.leaseTtlMs / 2)
      this.#logger.warn(
        `WatchdogSec (${watchdogMs} ms) is more than half of lease_ttl (${settings.leaseTtlMs} ms): a hung worker would cause a failover`,
      );
  }

  get settings(): Settings {
    return this.#settings;
  }

  note(note: Note): void {
    this.#worker.note(note);
  }

  beforeUnitStop(): Promise<void> {
    return beforeUnitStop(this.#stopOptions("systemd stops the server's unit")).catch((error: unknown) =>
      this.#logger.warn(String(error)),
    );
  }

  #stopOptions(cause: string): UnitStopOptions {
    return {
      ...this.#host,
      cause,
      settings: () => this.#settings,
      isMaster: () => this.#shownState.startsWith('master:'),
      watch: this.#hostWatch,
      log: (message) => this.#logger.info(message),
    };
  }

  #ports(emit: Emit): Ports {
    const { nodeName, ownConninfo } = this.#settings;
    const deadlineMs = () => pollDeadlineMs(this.#core);
    const dataDirectory = () => this.#settings.dataDirectory ?? '';
    const walTail = new WalTail(dataDirectory());
    const { control } = this.#host;
    const disk = new Disk(dataDirectory(), true);
    const server = new LocalServer(control, { nodeName, ownConninfo, disk }, emit);
    this.#diskProbe = this.#probeOf(disk, server, emit);
    this.#restarts = new RestartService({
      view: () => this.#upkeep.view,
      restart: async () => control.restart(restartBoundMs, await logicalConsumers(ownConninfo)),
      stop: (endsPause) => this.#stopForCluster(endsPause),
      upgrade: (requests) => this.#upgrades.take(requests),
      isReplaced: () => this.#hostWatch.conditions.includes('replaced'),
      ownConninfo: () => ownConninfo,
      otherConninfos: () =>
        server.nodes().flatMap(({ name, conninfo }) => (name === nodeName ? [] : [conninfo])),
      logger: this.#logger,
    });
    void watchForTakeOver({
      nodeName,
      ownConninfo,
      isStopping: () => this.#stopping,
      onTakeOver: (registry) => emit({ kind: 'taken-over', registry }),
    });
    const hooks = {
      ...this.#hookContext(),
      commands: () => ({
        fencing: this.#outward().fencingCommand,
        after: this.#outward().afterCommand,
        async: this.#outward().asyncCommand,
      }),
    };
    return {
      clock: systemClock,
      voters: new PostgresVoterSessions(
        {
          nodeName,
          ownConninfo,
          leaseTtlMs: () => this.#settings.leaseTtlMs,
          connectTimeoutMs: deadlineMs,
          startupTimeoutMs: () => startupPolls * deadlineMs(),
          endsWithinRecord: (poll) => walTail.endsWithinRecord(poll),
        },
        emit,
      ),
      probe: new PostgresProbe(ownConninfo, emit),
      guard: new GuardLink({
        dataDirectory,
        command: [
          process.execPath,
          process.argv[1] ?? '',
          'guard',
          '-D',
          dataDirectory(),
          '--node-name',
          nodeName,
        ],
        environment: () => ({ PGKEEPER_LOG_FORMAT: this.#settings.logFormat }),
        log: (message) => this.#logger.warn(message),
        isDiskStalled: () => disk.waitingMs('data') > markBoundMs,
      }),
      gate: new GateLink({
        ownConninfo,
        recompute: () => emit({ kind: 'wake' }),
        warn: (message) => this.#logger.warn(message),
      }),
      notifications: new PostgresNotifications(ownConninfo, deadlineMs, emit),
      server,
      hooks: new CommandHooks(hooks, emit),
      pools: new PgBouncerPools({ nodeName, consoles: () => this.#outward().pgbouncer }, emit),
      log: decisionLog(this.#logger, (record) => {
        this.#tally.add(record);
        this.#eventHook.take(record);
      }),
    };
  }

  /** A drill has the settings of production, whose hooks would move its addresses and pools. */
  #outward(): Settings {
    if (!this.#worker.isDrill()) return this.#settings;
    const hooks = {
      roleCommand: '',
      eventCommand: '',
      fencingCommand: '',
      afterCommand: '',
      asyncCommand: '',
    };
    return { ...this.#settings, ...hooks, pgbouncer: [] };
  }

  #hookContext(): HookContext {
    return {
      nodeName: this.#settings.nodeName,
      deadlineMs: () => this.#settings.commandTimeoutMs,
      dataDirectory: () => this.#settings.dataDirectory ?? '',
      callersCommands: () => this.#settings.callersCommands,
      conninfoOf: (node) => this.#worker.conninfoOf(node),
      log: (outcome) => {
        const result = `${outcome.ok ? 'succeeded' : 'failed'} after ${outcome.tookMs} ms`;
        if (outcome.ok) this.#logger.info(outcome, `${outcome.hook}_command ${result} (${outcome.event})`);
        else
          this.#logger.warn(
            outcome,
            `${outcome.hook}_command ${result} (${outcome.event}; ${outcome.detail})`,
          );
      },
    };
  }

  #probeOf(disk: Disk, server: LocalServer, emit: Emit): DiskProbe {
    const { nodeName, ownConninfo } = this.#settings;
    const notices = new DiskNotices(nodeName, () =>
      server.nodes().map(({ name, conninfo }) => (name === nodeName ? ownConninfo : conninfo)),
    );
    return new DiskProbe({
      disk,
      emit,
      failoverMs: () => this.#failoverMs(),
      mayWrite: () => this.#isServing,
      warn: (message) => this.#logger.warn(message),
      onTroubles: (troubles) => notices.show(troubles),
    });
  }

  /** Without a pause, the guard would kill a master whose worker has left. */
  #stopForCluster(endsPause: boolean): void {
    if (this.#shownState.startsWith('master:') && !this.#worker.view().isPaused)
      throw new Error('the cluster is not paused');
    markStopped(this.#settings.dataDirectory ?? '', endsPause);
    this.#end('leaves-cluster');
  }

  run(): Promise<Outcome> {
    return new Promise((resolve) => {
      const end = (outcome: Outcome) => {
        if (this.#stopping) return;
        this.#stopping = true;
        this.#upkeep.stop();
        this.#upgrades.stop();
        this.#durabilityNotice.stop();
        this.#hostWatch.stop();
        this.#streamingWatch.stop();
        this.#loginWatch.stop();
        this.#addressWatch.stop();
        this.#http.configure(null);
        this.#diskProbe?.stop();
        const goesOn = outcome === 'leaves-cluster';
        if (!goesOn) endWatch();
        const ended = (): void => {
          endWatch();
          if (goesOn) for (const signal of stopSignals) process.off(signal, onSignal);
          process.off('SIGHUP', onHangUp).off(leaveSignal, onLeave);
          resolve(goesOn && this.#told ? exitCodes.done : outcome);
        };
        const bound = new Promise((done) => setTimeout(done, stopBoundMs).unref());
        const stopped = Promise.all([this.#stopWorker(), goesOn || this.#service.stopping()]);
        Promise.race([stopped, bound]).then(ended, ended);
      };
      this.#end = end;
      const onSignal = (signal: NodeJS.Signals): void => {
        this.#logger.info({ signal }, `worker stops: ${signal}`);
        // A second signal does not wait.
        const first = !this.#told;
        this.#told = true;
        if (this.#handover && first) void this.#handOver().then(() => end(exitCodes.done));
        else end(exitCodes.done);
      };
      const onLeave = (): void => {
        this.#told = true;
        this.#host.control.keepStandbyDown();
        void beforeHostStop(this.#stopOptions('this node stops')).then(() => end(exitCodes.done));
      };
      const onHangUp = (): void => {
        this.#service.reloading();
        this.#reload(() => this.#service.reloaded());
      };
      for (const signal of stopSignals) process.on(signal, onSignal);
      process.on('SIGHUP', onHangUp).once(leaveSignal, onLeave);
      this.#logger.info(shownSettings(this.#settings), `settings: T = ${this.#failoverMs()} ms`);
      this.#worker.start();
      this.#upkeep.start();
      this.#durabilityNotice.start();
      this.#http.configure(this.#settings.http);
      this.#diskProbe?.check();
      void this.#hostWatch.start();
      void this.#addressWatch.start();
      this.#loginWatch.soon();
      void this.#endIfCopy();
      this.#finishClusterStart();
      this.#upgrades.start();
      const endWatch = this.#service.watch(() => this.#stopping || this.#worker.takesTurns());
      setTimeout(() => this.#service.ready(), readyBoundMs).unref();
    });
  }

  #finishClusterStart(): void {
    const { dataDirectory, ownConninfo } = this.#settings;
    void finishClusterStart(dataDirectory ?? '', ownConninfo, () =>
      this.#stopping ? null : this.#shownState,
    );
  }

  /** A master's worker does not wait for its hooks: the lease is running out until the next worker starts. */
  async #stopWorker(): Promise<void> {
    const isMaster = this.#worker.view().state.startsWith('master:');
    const announced = this.#roleHook.stop();
    await this.#worker.stop();
    if (!isMaster) await Promise.all([announced, this.#eventHook.idle(), this.#restarts?.idle()]);
  }

  #handOver(): Promise<void> {
    const log = (message: string) => this.#logger.info(message);
    return handOver(this.#settings, () => this.#shownState, log);
  }

  /**
   * Sets the process title as the original pg_keeper does: `pg_keeper: n1 (master:connected, 3)`. ps cuts it
   * to the length of the command line.
   */
  #show(view: WorkerView): void {
    const { state, nodes, hasRole } = view;
    this.#upkeep.show(view);
    if (state.startsWith('master:')) this.#streamingWatch.stop();
    else if (!this.#stopping) this.#streamingWatch.start();
    if (view.masterLeaves || state === 'standby:electing') this.#streamingWatch.interrupt();
    this.#shownState = hasRole ? state : '';
    const wasServing = this.#isServing;
    this.#isServing = hasRole && nodes > 0 && !['unreachable', 'fenced', 'rejoining'].includes(state);
    // Probe the disk at once: a full disk that crashed the server may have room again after the restart.
    if (this.#isServing !== wasServing) this.#diskProbe?.check();
    const text = `${this.#settings.nodeName} (${state}, ${nodes})`;
    process.title = `pg_keeper: ${text}`;
    this.#service.status(text);
    if (hasRole) this.#service.ready();
    this.#fitWatchdog();
  }

  #fitWatchdog(): void {
    const { watchdogMs } = this.#service;
    const isMaster = this.#shownState.startsWith('master:');
    if (watchdogMs !== null)
      this.#service.setWatchdog(watchdogTimeMs(watchdogMs, this.#settings.leaseTtlMs, isMaster));
  }

  async #endUnlessSeen(): Promise<void> {
    if (await seesServer(this.#settings.ownConninfo, this.#settings.dataDirectory ?? '')) return;
    this.#logger.fatal(`${whyUnseen}. ${howToSee}`);
    this.#end(exitCodes.refused);
  }

  async #endIfCopy(): Promise<void> {
    const refusal = await watchForOriginal(this.#settings, {
      isStopping: () => this.#stopping,
      isMaster: () => this.#worker.view().leaseLeftMs > 0,
    });
    if (refusal === null) return;
    this.#logger.fatal(`${refusal.message}. ${refusal.hints.join(' ')}`);
    this.#end(exitCodes.refused);
  }

  #failoverMs(): number {
    return this.#core.keepaliveTimeMs * this.#core.keepaliveCount;
  }

  #reload(whenDone: () => void = () => undefined): void {
    loadSettings({ ...this.#request, heard: this.#heard }).then(
      (loaded) => {
        this.#take(loaded);
        whenDone();
      },
      (error: unknown) => {
        this.#logger.error({ error: String(error) }, 'could not reload the settings');
        whenDone();
      },
    );
  }

  #logNewNotes({ notes }: LoadedSettings): void {
    for (const note of notes) if (!this.#loggedNotes.includes(note)) this.#logger.warn(note);
    this.#loggedNotes = notes;
  }

  #hear({ server }: LoadedSettings): void {
    this.#serverAsked = server.kind === 'asked';
    if (server.kind === 'asked') this.#heard = server.heard;
  }

  #take(loaded: LoadedSettings): void {
    const isFirst = !this.#serverAsked;
    this.#hear(loaded);
    this.#logNewNotes(loaded);
    // The server was down when this worker started, so this check is still due.
    if (isFirst && this.#serverAsked) void this.#endUnlessSeen();
    if (loaded.settings === null) {
      const text = `settings are refused, the old ones stay: ${loaded.problems.join('; ')}`;
      this.#logger.error({ problems: loaded.problems }, text);
      return;
    }
    const next = { ...loaded.settings, ...pick(this.#settings, fixed) };
    const needRestart = fixed.filter((key) => loaded.settings?.[key] !== this.#settings[key]);
    if (needRestart.length > 0)
      this.#logger.warn(
        { needRestart },
        `takes effect after a restart of the worker: ${needRestart.join(', ')}`,
      );
    const before = JSON.stringify(this.#settings);
    this.#settings = next;
    if (!this.#stopping) this.#http.configure(next.http);
    // The reload may have changed pg_hba.conf or a certificate.
    this.#loginWatch.soon();
    if (JSON.stringify(next) === before) return;
    this.#core = coreSettingsOf(next, this.#core.seed);
    this.#logger.level = next.logLevel;
    this.#logger.info(shownSettings(next), 'settings changed');
    this.#worker.changeSettings(this.#core);
    this.#fitWatchdog();
    this.#upkeep.soon();
    if (!this.#stopping) this.#durabilityNotice.start();
  }
}

/** Names the source of a setting that the server's files cannot override. Null if it has none. */
function outerSourceOf({ values }: LoadedSettings, name: SettingName): string | null {
  const entry = values.get(name);
  return entry?.text && ['flag', 'environment', 'file'].includes(entry.source.kind)
    ? describeSource(entry.source)
    : null;
}

const fixed = ['nodeName', 'ownConninfo', 'dataDirectory'] as const;

function pick<T, K extends keyof T>(from: T, keys: readonly K[]): Pick<T, K> {
  return Object.fromEntries(keys.map((key) => [key, from[key]])) as Pick<T, K>;
}
