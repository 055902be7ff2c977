/** Creates the objects that do the work of the jobs in job-list.ts, and connects them with the worker. */

import { type BackupFeature, backupFeature } from '../backup/feature.js';
import { checkFeature } from '../check/feature.js';
import { slotNameOf } from '../core/formats/slot-names.js';
import type { Note } from '../core/model/reasons.js';
import type { Registry } from '../core/model/types.js';
import type { Takeover } from '../http/metrics/decision-tally.js';
import { type Feature, reportOf } from '../jobs/feature.js';
import type { Scheduler } from '../jobs/scheduler.js';
import { SharedSession } from '../jobs/shared-session.js';
import type { Situation } from '../jobs/situation.js';
import type { EndDate } from '../postgres/client/end-dates.js';
import { sessionOnMasterName } from '../postgres/registry/rebuilds.js';
import { NoticeSessions } from '../postgres/reports/notice-sessions.js';
import { logicalConsumers } from '../process/clean-stop.js';
import type { Disk } from '../process/disk/disk.js';
import type { KnownNode } from '../process/known-nodes.js';
import type { LocalServer } from '../process/own-server.js';
import { localPlatform } from '../process/platform.js';
import { SlotMemoryFile } from '../process/slot-memory.js';
import { type ProxyFeature, proxyFeature } from '../proxy/feature.js';
import { restoreFeature } from '../restore/feature.js';
import { nextStartFaults } from '../settings/cluster/next-start.js';
import type { SetLine } from '../settings/cluster/set-file.js';
import { unverified } from '../settings/cluster/start-fault.js';
import type { WorkerSources } from '../settings/cluster/validate.js';
import type { Settings } from '../settings/settings.js';
import type { CommandFailure } from '../terminal/exit-codes.js';
import { UpgradeService } from '../upgrade/worker/service.js';
import type { Worker } from '../worker/worker.js';
import type { EventHook } from './hooks/event-hook.js';
import { AddressWatch } from './jobs/address-watch.js';
import { ClusterStart } from './jobs/cluster-start.js';
import { DiagnosisPublisher } from './jobs/diagnosis-publisher.js';
import { DiskUsageWatch, diskReviewMs } from './jobs/disk-usage-watch.js';
import { DurabilityNotice } from './jobs/durability-notice.js';
import { FindingWatch, findingDelayMs } from './jobs/findings/finding-watch.js';
import { OutcomeWatch } from './jobs/findings/outcome-watch.js';
import { HostWatch } from './jobs/host-watch.js';
import { Housekeeping } from './jobs/housekeeping.js';
import { HttpToken } from './jobs/http-token.js';
import { KeepWarm } from './jobs/keep-warm.js';
import { ListenWatch } from './jobs/listen-watch.js';
import { LogicalUpkeep } from './jobs/logical-upkeep.js';
import { LoginWatch } from './jobs/login-watch.js';
import { OwnFiles } from './jobs/own-files.js';
import { PasswordWatch } from './jobs/password-watch.js';
import { PromotionWatch } from './jobs/promotion-watch.js';
import { ReadinessWatch } from './jobs/readiness/readiness-watch.js';
import { RebuildService } from './jobs/rebuild-service.js';
import { RemovedNode } from './jobs/removed-node.js';
import { RestartPause } from './jobs/restart-pause.js';
import { RestartService } from './jobs/restart-service.js';
import { SecondMasterWatch } from './jobs/second-master-watch.js';
import { SettingsUpkeep } from './jobs/settings-upkeep.js';
import { ShutdownWatch } from './jobs/shutdown-watch.js';
import { SlotUpkeep } from './jobs/slot-upkeep.js';
import { SpaceWatch } from './jobs/space-watch.js';
import { StartWatch } from './jobs/start-watch.js';
import { StreamingWatch } from './jobs/streaming-watch.js';
import { TakeOverWatch } from './jobs/take-over-watch.js';
import type { Host } from './worker-host.js';

/** The longest wait for a server that is started for its new address. */
const startTimeoutMs = 10_000;
/** The longest wait for the stop, and for the start, of a server that `pgkeeper restart` restarts. */
const restartTimeoutMs = 3_600_000;

export type JobName =
  | 'take-over'
  | 'second-master'
  | 'disk-usage'
  | 'removal'
  | 'copied-node'
  | 'shutdown'
  | 'other-shutdowns'
  | 'room'
  | 'housekeeping'
  | 'log-file'
  | 'own-files'
  | 'http-token'
  | 'slots'
  | 'logical-slots'
  | 'dry-run'
  | 'requests'
  | 'settings'
  | 'lag'
  | 'keep-warm'
  | 'durability'
  | 'zones'
  | 'stale-data'
  | 'host'
  | 'addresses'
  | 'listening'
  | 'streaming'
  | 'promotion'
  | 'logins'
  | 'readiness'
  | 'password'
  | 'socket'
  | 'diagnosis'
  | 'findings'
  | 'outcomes'
  | 'rebuild'
  | 'start-failure'
  | 'garbage'
  | 'cluster-start'
  | 'upgrade';

export interface JobOptions {
  readonly scheduler: Scheduler<JobName>;
  readonly host: Host;
  readonly worker: Worker;
  readonly server: LocalServer;
  readonly disk: Disk;
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly sources: WorkerSources;
  /** The flag or variable that sets bin_directory for this worker, or null. */
  readonly binDirectoryFrom: string | null;
  readonly eventHook: Pick<EventHook, 'error' | 'test' | 'page'>;
  readonly poolConsoles: () => readonly string[];
  readonly unresumedPools: () => readonly string[];
  readonly lastTakeover: () => Takeover | null;
  readonly listenerDates: () => readonly EndDate[];
  readonly listenerError: () => string | undefined;
  readonly onHttpToken: () => void;
  /** Called when the server has answered. `reloaded`: it has reloaded its files since the last call. */
  readonly onAnswer: (reloaded: boolean) => void;
  readonly onStoredSettings: (lines: readonly SetLine[]) => void;
  readonly onTakeOver: (registry: Registry) => void;
  /** The local server is a copy of another node. */
  readonly onCopy: (refusal: CommandFailure) => void;
  /** The local server has begun or ended a shutdown. */
  readonly onServerShutdown: () => void;
  /** Ends the worker's part in the cluster. It starts again when its data directory allows that. */
  readonly leave: () => void;
  /** Leaves the cluster and stops the server. Throws if it cannot. */
  readonly stopForCluster: (endsPause: boolean) => void;
}

export interface Parts {
  readonly features: readonly Feature[];
  readonly backups: BackupFeature;
  readonly proxies: ProxyFeature;
  /** The jobs of a standby share it. */
  readonly sessionOnMaster: SharedSession;
  readonly takeOver: TakeOverWatch;
  readonly secondMaster: SecondMasterWatch;
  readonly removal: RemovedNode;
  readonly shutdown: ShutdownWatch;
  readonly space: SpaceWatch;
  readonly diskUsage: DiskUsageWatch;
  readonly housekeeping: Housekeeping;
  readonly ownFiles: OwnFiles;
  readonly httpToken: HttpToken;
  readonly slots: SlotUpkeep;
  readonly logical: LogicalUpkeep;
  readonly restarts: RestartService;
  readonly clusterSettings: SettingsUpkeep;
  readonly keepWarm: KeepWarm;
  readonly durability: DurabilityNotice;
  readonly zoneNotice: NoticeSessions;
  readonly staleNotice: NoticeSessions;
  readonly hostWatch: HostWatch;
  readonly addresses: AddressWatch;
  readonly listening: ListenWatch;
  readonly streaming: StreamingWatch;
  readonly promotion: PromotionWatch;
  readonly logins: LoginWatch;
  readonly readiness: ReadinessWatch;
  readonly diagnosis: DiagnosisPublisher;
  readonly findings: FindingWatch;
  readonly outcomes: OutcomeWatch;
  readonly rebuilds: RebuildService;
  readonly password: PasswordWatch;
  readonly startWatch: StartWatch;
  readonly clusterStart: ClusterStart;
  readonly upgrades: UpgradeService;
}

export function partsOf(options: JobOptions, upkeepSoon: () => void): Parts {
  const { scheduler, host, worker, settings, situation } = options;
  const { control, unit, logger } = host;
  const { nodeName, ownConninfo } = settings();
  const sessionOnMaster = new SharedSession(sessionOnMasterName(nodeName));
  const memory = new SlotMemoryFile(() => settings().dataDirectory, options.disk);
  const others = (nodes: readonly KnownNode[]): readonly string[] =>
    nodes.flatMap(({ name, conninfo }) => (name === nodeName ? [] : [conninfo]));
  const common = {
    ...options,
    nodeName,
    ownConninfo,
    dataDirectory: settings().dataDirectory ?? '',
    logger,
    // An emptied data directory no longer shows it.
    platform: localPlatform(settings().dataDirectory ?? ''),
    warnings: scheduler.warnings,
    memory,
    sessionOnMaster,
    view: () => worker.view(),
    state: () => situation().state,
    isReplica: () => situation().state.role === 'replica',
    // A turn must not run inside a job: the scheduler would catch the error of a broken invariant.
    note: (note: Note) => queueMicrotask(() => worker.note(note)),
    onTakeOver: (registry: Registry) => queueMicrotask(() => options.onTakeOver(registry)),
    masterConninfo: () => worker.conninfoOf(worker.registry?.master ?? ''),
  };
  const restartChecks = {
    whyNoRestart: () => control.whyNoRestart(),
    startFaults: async (timeoutMs: number) => {
      const { dataDirectory, binDirectory, startCommand } = settings();
      return dataDirectory === null
        ? [unverified('its worker does not know the data directory')]
        : nextStartFaults({ dataDirectory, binDirectory, startCommand }, timeoutMs);
    },
  };
  const logical = new LogicalUpkeep({
    ...common,
    mayRun: () => situation().isCalm,
    givenUp: async () => ((await memory.read()).givenUp ?? []).map(({ name }) => name),
  });
  const publish = (): void => void parts.logins.publish();
  const onChange = (): void => void parts.logins.publish().then(() => parts.diagnosis.refresh());
  const context = { ...common, scheduler: scheduler as Scheduler, onChange };
  const backups = backupFeature({ ...context, keepsSlots: () => parts.slots.keepsSlots() });
  const restores = restoreFeature(context, backups);
  const proxies = proxyFeature({ ...context, publish, onNewCertificate: () => parts.logins.soon() });
  const checks = checkFeature(context);
  const features: readonly Feature[] = [backups, restores, proxies, checks];
  const findings = new FindingWatch({
    ...common,
    delayMs: scheduler.periodOf('finding-delay', findingDelayMs),
    receiver: () => `${settings().eventMode} ${settings().eventCommand}`,
    isPager: () => settings().eventMode === 'pager',
    page: (note, isAlone) => options.eventHook.page(note, isAlone),
    onDiagnosis: (diagnosis, hasProblem) => parts.outcomes.onDiagnosis(diagnosis, hasProblem),
    wake: () => scheduler.resume('findings'),
  });
  const parts: Parts = {
    findings,
    outcomes: new OutcomeWatch({ ...common, wake: () => scheduler.resume('outcomes') }),
    features,
    backups,
    proxies,
    sessionOnMaster,
    logical,
    takeOver: new TakeOverWatch({
      ...common,
      isUrgent: () => worker.awaitsReplicas(),
      delayElection: (forMs) => queueMicrotask(() => worker.awaitReplicas(forMs)),
    }),
    secondMaster: new SecondMasterWatch({
      ...common,
      registry: () => worker.registry,
      onChange: publish,
    }),
    removal: new RemovedNode({ ...common, control, wake: () => scheduler.resume('removal') }),
    shutdown: new ShutdownWatch({
      ...common,
      nodes: () => options.server.nodes(),
      wake: () => scheduler.wake('shutdown', 0),
      onChange: options.onServerShutdown,
    }),
    space: new SpaceWatch({
      ...common,
      logical,
      mayRun: () => parts.slots.keepsSlots(),
      reconcile: (client) => parts.slots.reconcile(client),
    }),
    diskUsage: new DiskUsageWatch({
      ...common,
      isMaster: () => situation().isMaster,
      testsRestore: restores.isTesting,
      reviewMs: scheduler.periodOf('disk-usage', diskReviewMs),
      unwatched: process.env['PGKEEPER_TEST_UNWATCHED_DISK'],
      onChange,
    }),
    housekeeping: new Housekeeping({ ...common, onLogFileDue: () => scheduler.resume('log-file') }),
    ownFiles: new OwnFiles({
      ...common,
      onChange,
      onFileChange: () => {
        parts.clusterSettings.recheck();
        scheduler.wake('settings', 0);
        checks.soon();
      },
    }),
    httpToken: new HttpToken(common),
    slots: new SlotUpkeep({
      ...common,
      slotIsEverywhere: () => worker.slotIsEverywhere(slotNameOf(nodeName)),
      standbysInDoubt: () => worker.standbysInDoubt(),
      space: () => parts.space,
      onLogicalSlots: () => scheduler.resume('logical-slots'),
      onPostponed: upkeepSoon,
    }),
    restarts: new RestartService({
      ...common,
      view: () => situation().view,
      restart: async () => control.restart(restartTimeoutMs, await logicalConsumers(ownConninfo)),
      pause: new RestartPause({ ...common, worker, consoles: options.poolConsoles }),
      ...restartChecks,
      stop: options.stopForCluster,
      testPage: () => options.eventHook.test(),
      upgrade: (requests) => parts.upgrades.take(requests),
      isReplaced: () => parts.hostWatch.conditions.includes('replaced'),
      ownConninfo: () => ownConninfo,
      otherConninfos: () => others(options.server.nodes()),
    }),
    clusterSettings: new SettingsUpkeep({
      ...common,
      readsArchiveByDefault: backups.readsArchiveByDefault,
      onReload: () => options.onAnswer(true),
      onAccepted: options.onStoredSettings,
    }),
    keepWarm: new KeepWarm({ ...common, registry: () => worker.registry }),
    durability: new DurabilityNotice(() => ({
      ...settings(),
      blockingLag: settings().maxFailoverLagBytes === null ? null : (worker.view().blockingLag ?? null),
    })),
    staleNotice: new NoticeSessions(() => [ownConninfo]),
    zoneNotice: new NoticeSessions(() => [ownConninfo]),
    hostWatch: new HostWatch({
      ...common,
      unit,
      otherConninfos: () => others(control.nodes()),
      listenConditions: () => parts.listening.conditions,
    }),
    listening: new ListenWatch({
      ...common,
      ...restartChecks,
      registeredConninfo: () =>
        worker.registry?.nodes.find(({ name }) => name === nodeName)?.conninfo ?? null,
      restartServer: () => control.restart(restartTimeoutMs),
    }),
    addresses: new AddressWatch({
      ...common,
      startOver: options.leave,
      startAsStandby: () => control.start(startTimeoutMs, 'standby'),
      restartServer: () => control.restart(restartTimeoutMs),
    }),
    promotion: new PromotionWatch(common),
    streaming: new StreamingWatch(common),
    readiness: new ReadinessWatch({
      ...common,
      registry: () => worker.registry,
      onChange: publish,
    }),
    logins: new LoginWatch({
      ...common,
      listenerDates: () => [...common.listenerDates(), ...features.flatMap((one) => one.endDates?.() ?? [])],
      otherReports: () => ({
        ...reportOf(features, nodeName),
        ...parts.readiness.report,
        hasLostLines: parts.ownFiles.hasLostLines,
        lowDisks: parts.diskUsage.report,
        eventCommandError: options.eventHook.error,
        formerMaster: situation().isMaster ? parts.secondMaster.formerMaster : undefined,
      }),
      seesLapse: () => worker.seesLapse(),
      setUnfitVoters: (names) => worker.setUnfitVoters(names),
      registry: () => (situation().view.masterLeaves ? null : worker.registry),
      wake: (inMs) => scheduler.wake('logins', inMs),
    }),
    password: new PasswordWatch({
      ...common,
      primaryConninfo: () => worker.primaryConninfo,
      registry: () => worker.registry,
      nodes: () => options.server.nodes(),
    }),
    startWatch: new StartWatch({
      ...common,
      nodes: () => options.server.nodes(),
      registry: () => worker.registry,
      onFailure: () => scheduler.resume('start-failure'),
    }),
    diagnosis: new DiagnosisPublisher({
      ...common,
      findings,
      hasViews: () => parts.housekeeping.hasObjectsOf('0.6.0'),
    }),
    rebuilds: new RebuildService({ ...common, control }),
    clusterStart: new ClusterStart(common),
    upgrades: new UpgradeService({
      ...common,
      holdsLease: () => worker.view().leaseLeftMs > 0,
      endPause: () => scheduler.resume('cluster-start'),
      onTask: () => scheduler.resume('upgrade'),
    }),
  };
  return parts;
}
