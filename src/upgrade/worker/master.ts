/**
 * The master's part of a major upgrade, from the stop of the old server to the start of the new one. It decides
 * the outcome: it commits when every other node has made its old server unstartable. Any failure before that, also
 * the end of this worker, brings the old cluster back.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { obstaclesToCopy } from '../../cluster/file-obstacles.js';
import { slotNameOf } from '../../core/formats/slot-names.js';
import { formatStandbyNames } from '../../core/formats/standby-names.js';
import { holdNames } from '../../core/model/types.js';
import { type Adopted, adoptUpgraded } from '../../postgres/upkeep/adopt-upgraded.js';
import { lastManagedBoot, rememberBoot } from '../../process/boot-mark.js';
import { changeConfiguration } from '../../process/configuration-change.js';
import { readControlFile } from '../../process/control-file.js';
import { moveEntry, removeEntry } from '../../process/files/durable.js';
import { findPostgres } from '../../process/find-postgres.js';
import { hasPostmaster, hasServerProcess } from '../../process/processes.js';
import { markResuming } from '../../process/stop-mark.js';
import { type Journal, writeJournal } from '../../process/upgrade-journal.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { type MasterState, type Message, openChannel } from '../host/channel.js';
import { firstUsedBeyond } from '../host/cluster-files.js';
import * as folders from '../host/folders.js';
import { truncateMessages } from '../host/host-report.js';
import { readShutdown } from '../host/links.js';
import {
  describeUpgrade,
  type Manifest,
  readFileContents,
  type Stamps,
  stampRelations,
} from '../host/manifest.js';
import { runPgUpgrade } from '../host/pg-upgrade.js';
import {
  archiveOf,
  archives,
  configure,
  endProgramsIn,
  withNewServer,
  withoutTriggers,
} from '../host/private-server.js';
import { relocate } from '../host/relocation.js';
import { restoreSubscriptions, saveSubscriptions } from '../host/subscriptions.js';
import { hasChecksums, oldBinOf, startTimeoutMs, type UpgradeContext, workspaceOf } from './context.js';
import { stopOldServer } from './stop-old.js';
import { archiveSettingsInAutoConf, switchConfiguration } from './switch-configuration.js';

/** A worker is back from a restart in less time. A reboot takes longer, and clients should not wait for it. */
const silentNodeMs = 20_000;
const silentReplicaMs = 3000;
/** How long a replica that answers may hold the upgrade up. */
const slowReplicaMs = 30_000;
const pollMs = 20;

export class MasterUpgrade {
  readonly #context: UpgradeContext;
  readonly #abort = new AbortController();
  readonly #heardAt = new Map<string, number>();
  #state: MasterState = { stage: 'upgrading', step: '', shutdown: null, prepared: {} };
  #manifest: Manifest | null = null;
  #warnings: readonly string[] = [];
  #closeChannel: (() => void) | null = null;
  /** False in a worker that has found the journal at its start, and after the first attempt. */
  #mayUpgrade: boolean;
  #failure = 'the worker of the master was interrupted';

  constructor(context: UpgradeContext, isFresh: boolean) {
    this.#context = context;
    this.#mayUpgrade = isFresh;
  }

  /** Does the step of the journal's phase, and writes the next phase. After an error it is called again. */
  async step(journal: Journal): Promise<void> {
    try {
      if (journal.phase === 'upgrading')
        await (this.#mayUpgrade ? this.#upgrade(journal) : this.#goBack(journal));
      else if (journal.phase === 'committed') await this.#adopt(journal);
      else if (journal.phase === 'adopted') await this.#swap(journal);
      else await this.#start(journal);
    } catch (error) {
      this.#state = {
        ...this.#state,
        hasFailed: true,
        step: `failed, and trying again: ${maskedMessageOf(error)}`,
      };
      throw error;
    }
  }

  #show(step: string, changes: Partial<MasterState> = {}): void {
    if (step !== this.#state.step) this.#context.logger.info(`upgrade: ${step}`);
    this.#state = { ...this.#state, ...changes, step, hasFailed: false };
  }

  async #listen({ listening, upgrade }: Journal): Promise<void> {
    if (listening === undefined) return;
    const fresh = folders.newIn(folders.workFolderOf(this.#context.dataDirectory));
    this.#closeChannel ??= await openChannel(listening, upgrade.key, {
      onMessage: (message) => this.#take(message),
      files: () =>
        this.#state.stage === 'linking' && this.#manifest !== null
          ? {
              manifest: this.#manifest,
              contents: readFileContents(fresh, this.#manifest),
              firstUsedBeyond: (lengths) => firstUsedBeyond(fresh, lengths),
            }
          : null,
    });
  }

  /** This also ends every transfer of files, which must not overlap with a start of the new server. */
  #stopListening(): void {
    this.#closeChannel?.();
    this.#closeChannel = null;
  }

  #take({ node, prepared, abort }: Message): MasterState {
    const { stage } = this.#state;
    if (node !== undefined) this.#heardAt.set(node, performance.now());
    if (node !== undefined && prepared !== undefined && stage === 'linking')
      this.#state = { ...this.#state, prepared: { ...this.#state.prepared, [node]: prepared.whyCopied } };
    if (abort !== undefined && stage !== 'committed') {
      this.#abort.abort(new Error(abort));
      this.#state = { ...this.#state, stage: 'aborting' };
    }
    return this.#state;
  }

  async #upgrade(journal: Journal): Promise<void> {
    const { dataDirectory, control } = this.#context;
    this.#mayUpgrade = false;
    const stoppedAt = new Date().toISOString();
    try {
      await control.withoutStarts(() => this.#stopOld(journal));
      await this.#runPgUpgrade(journal);
      await this.#untilPrepared(journal);
      await this.#refuseHopelessCopy();
      this.#abort.signal.throwIfAborted();
    } catch (error) {
      this.#failure = maskedMessageOf(this.#abort.signal.reason ?? error);
      return;
    }
    this.#show('every old server is unstartable; there is no way back now', { stage: 'committed' });
    const linked = Object.entries(this.#state.prepared).flatMap(([name, why]) =>
      why === null ? [name] : [],
    );
    const archiveSettings = archiveSettingsInAutoConf(dataDirectory);
    this.#failure = 'the master could not write its journal';
    await writeJournal(dataDirectory, {
      ...journal,
      phase: 'committed',
      linked,
      archiveSettings,
      stoppedAt,
      warnings: [...(journal.warnings ?? []), ...this.#warnings, ...this.#unplannedCopies(journal)],
    });
    this.#stopListening();
  }

  /** A standby may have to remove its old data for the copy, and there is no way back after the commit. */
  async #refuseHopelessCopy(): Promise<void> {
    const [copied] = Object.entries(this.#state.prepared).find(([, why]) => why !== null) ?? [];
    if (copied === undefined) return;
    const [obstacle] = await obstaclesToCopy(this.#context.dataDirectory, 'source');
    if (obstacle !== undefined) throw new Error(`${copied} must be copied, but on the master ${obstacle}`);
  }

  #unplannedCopies({ upgrade }: Journal): readonly string[] {
    const { prepared, whyCopied } = this.#state;
    return upgrade.members
      .filter(({ name, isReplica }) => !upgrade.plan.copy && !isReplica && typeof prepared[name] === 'string')
      .map(({ name }) => `${name} is copied, and not linked: ${whyCopied ?? prepared[name]}`);
  }

  async #stopOld(journal: Journal): Promise<void> {
    const { dataDirectory } = this.#context;
    this.#show('stopping the old server');
    if (!(await stopOldServer(this.#context)))
      throw new Error('the old server has not stopped within shutdown_timeout');
    await this.#listen(journal);
    if (hasServerProcess(dataDirectory) || readControlFile(dataDirectory).state !== 'shut-down')
      throw new Error('the old server has not stopped cleanly as master');
    // The old archive is the only way back after the commit.
    const pending = readdirSync(join(dataDirectory, 'pg_wal', 'archive_status')).find((name) =>
      /^[0-9A-F]{24}\.ready$/.test(name),
    );
    if (pending !== undefined && archives(archiveOf(dataDirectory)))
      throw new Error(`the old server could not archive ${pending.slice(0, 24)}; its log has the reason`);
    moveEntry(folders.spareFolderOf(dataDirectory), folders.workFolderOf(dataDirectory));
    await folders.setOldAside(dataDirectory, journal.upgrade.fromMajor);
  }

  async #runPgUpgrade({ upgrade }: Journal): Promise<void> {
    const { dataDirectory } = this.#context;
    const workspace = workspaceOf(dataDirectory, upgrade);
    const old = folders.oldIn(workspace.folder);
    const stamps = upgrade.plan.copy ? null : await stampRelations(old, upgrade.fromMajor);
    // pg_upgrade starts the old server, which writes later checkpoints that no standby gets.
    this.#show('running pg_upgrade', { shutdown: readShutdown(old, await hasChecksums(workspace, old)) });
    for (const { name } of upgrade.members) this.#heardAt.set(name, performance.now());
    configure(dataDirectory, old, true);
    await saveSubscriptions(workspace, oldBinOf(dataDirectory), upgrade.fromMajor);
    const { failure, warnings } = await runPgUpgrade(
      { ...workspace, environment: { PGOPTIONS: withoutTriggers(old) } },
      {
        oldBin: oldBinOf(dataDirectory),
        oldData: old,
        signal: this.#abort.signal,
        onStep: (step) => this.#show(`pg_upgrade: ${step}`),
      },
    );
    this.#warnings = truncateMessages(warnings);
    for (const warning of this.#warnings) this.#context.logger.warn(`upgrade: ${warning}`);
    if (failure !== null) throw new Error(`pg_upgrade failed: ${failure}`);
    if (stamps !== null) await this.#describe(stamps, folders.newIn(workspace.folder), upgrade.toMajor);
  }

  async #describe(stamps: Stamps, fresh: string, major: number): Promise<void> {
    this.#show('checking that the linked files are unchanged');
    const found = await describeUpgrade(stamps, fresh, major);
    if (found.kind === 'unchanged') this.#manifest = found.manifest;
    else {
      const whyCopied = `something has written to the master's file ${found.path} while pg_upgrade ran`;
      this.#state = { ...this.#state, shutdown: null, whyCopied };
    }
  }

  async #untilPrepared({ upgrade }: Journal): Promise<void> {
    const since = performance.now();
    const silentMs = (name: string): number => performance.now() - (this.#heardAt.get(name) ?? 0);
    for (; !this.#abort.signal.aborted; await delay(pollMs)) {
      const awaited = upgrade.members
        .filter(({ name }) => name !== upgrade.master && !Object.hasOwn(this.#state.prepared, name))
        .filter(
          ({ name, isReplica }) =>
            !isReplica || (silentMs(name) < silentReplicaMs && performance.now() < since + slowReplicaMs),
        );
      if (awaited.length === 0) return;
      this.#show(
        `waiting for ${awaited.map(({ name }) => name).join(', ')} to stop${upgrade.plan.copy ? '' : ' and link their files'}`,
        { stage: 'linking' },
      );
      const silent = awaited.find(({ name }) => silentMs(name) > silentNodeMs);
      if (silent !== undefined)
        throw new Error(`the worker of ${silent.name} has not been heard for ${silentNodeMs / 1000} s`);
    }
  }

  async #goBack(journal: Journal): Promise<void> {
    const { dataDirectory, logger } = this.#context;
    const { upgrade, endsPause = false } = journal;
    logger.warn(`the upgrade is aborted: ${this.#failure}`);
    this.#show(`going back to PostgreSQL ${upgrade.fromMajor}`, { stage: 'aborting' });
    await endProgramsIn(folders.workFolderOf(dataDirectory));
    await folders.putOldBack(dataDirectory, upgrade);
    this.#stopListening();
    markResuming(dataDirectory, endsPause);
    await this.#context.startAgain();
    await writeJournal(dataDirectory, { ...journal, phase: 'aborted', reason: this.#failure });
  }

  async #adopt(journal: Journal): Promise<void> {
    const { dataDirectory, settings } = this.#context;
    const { upgrade, linked = [], stoppedAt } = journal;
    const warnings = [...(journal.warnings ?? [])];
    this.#show('registering the nodes in the new cluster', { stage: 'committed' });
    await this.#listen(journal).catch(() => undefined);
    const workspace = workspaceOf(dataDirectory, upgrade);
    await endProgramsIn(workspace.folder);
    configure(dataDirectory, folders.newIn(workspace.folder), true);
    const slots = settings().manageSlots ? linked.map(slotNameOf) : [];
    const adopted = await withNewServer(
      { ...workspace, onWarning: (text) => warnings.push(text) },
      upgrade.database,
      async (client, conninfo) => {
        warnings.push(...(await restoreSubscriptions(workspace, conninfo)));
        return adoptUpgraded(client, { ...upgrade, linked, slots, stoppedAt });
      },
    );
    const isComplete = upgrade.members.every(
      ({ name, isReplica }) => isReplica || name === upgrade.master || linked.includes(name),
    );
    const standbyNames = isComplete ? (journal.standbyNames ?? null) : this.#namesFor(adopted);
    await writeJournal(dataDirectory, { ...journal, phase: 'adopted', standbyNames, warnings });
  }

  /** The server enforces the registry's synchronous set from its first commit on. */
  #namesFor({ syncMembers: names, syncNeeded: needed, syncWished }: Adopted): string | null {
    if (syncWished === 0) return null;
    const { syncMode, zoneMode } = this.#context.settings();
    // The worker lifts the hold as soon as the set keeps the mode's promise.
    if ((needed === 0 && syncMode === 'strict') || zoneMode === 'strict') return holdNames;
    return formatStandbyNames({ method: 'quorum', needed, names });
  }

  async #swap(journal: Journal): Promise<void> {
    const { dataDirectory } = this.#context;
    this.#show('moving the new cluster into place', { stage: 'committed' });
    if (folders.isNewAside(dataDirectory)) {
      await switchConfiguration(dataDirectory, journal.upgrade);
      // A boot may have fenced this directory, but no other node can have become master.
      changeConfiguration(join(dataDirectory, 'postgresql.auto.conf'), {
        synchronous_standby_names: journal.standbyNames ?? null,
        'pg_keeper.fenced': null,
      });
      removeEntry(join(dataDirectory, 'standby.signal'));
      if (lastManagedBoot(dataDirectory) === 'earlier') rememberBoot(dataDirectory);
      markResuming(dataDirectory, journal.endsPause === true);
      this.#stopListening();
      await folders.moveNewIn(dataDirectory, journal.upgrade);
    }
    await folders.discardWorkFolder(dataDirectory, journal.upgrade.newIdentifier);
    await writeJournal(dataDirectory, { ...journal, phase: 'swapped' });
  }

  async #start(journal: Journal): Promise<void> {
    const { dataDirectory, control, reloadSettings } = this.#context;
    this.#show(`starting PostgreSQL ${journal.upgrade.toMajor}`);
    this.#stopListening();
    await relocate(dataDirectory, findPostgres(journal.upgrade.plan.newBin));
    await reloadSettings();
    if (!hasPostmaster(dataDirectory)) await control.startAsItIs(startTimeoutMs);
    await writeJournal(dataDirectory, { ...journal, phase: 'finishing' });
  }
}
