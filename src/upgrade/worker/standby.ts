/**
 * The part of a standby or replica in a major upgrade, from the stop of its old server until its new one has the
 * new registry. It changes none of its old files until it has seen a server of the new cluster.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { followConninfo } from '../../core/detection/following.js';
import { ballotText } from '../../core/history/ballot.js';
import type { Voter } from '../../core/model/types.js';
import { withClient } from '../../postgres/client/connect.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { commitLocally, recordNotice } from '../../postgres/registry/upgrade.js';
import { readControlFile } from '../../process/control-file.js';
import { copyFrom } from '../../process/copy/base-copy.js';
import { markStale } from '../../process/copy/stale-mark.js';
import { segmentStart } from '../../process/copy/wal-files.js';
import { findPostgres } from '../../process/find-postgres.js';
import { hasServerProcess } from '../../process/processes.js';
import {
  isAbortedLocally,
  type Journal,
  type Member,
  masterOf,
  writeJournal,
} from '../../process/upgrade-journal.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { type ChannelAddress, fetchFiles, sendToMaster } from '../host/channel.js';
import * as folders from '../host/folders.js';
import { linkStandby, whyNotLinkable } from '../host/links.js';
import { relocate } from '../host/relocation.js';
import { hasChecksums, startTimeoutMs, stopTimeoutMs, type UpgradeContext, workspaceOf } from './context.js';
import { pollOutcome, upgradeSession } from './outcome.js';
import { stopOldServer } from './stop-old.js';
import { archiveSettingsInAutoConf, switchConfiguration } from './switch-configuration.js';

const pollMs = 100;
const heartbeatMs = 1000;
/** A standby that has not streamed the new registry by then is copied, if its source no longer has the WAL. */
const streamTimeoutMs = 60_000;
const reportEveryMs = 60_000;

const oldestWalSql = `select min(substr(name, 9)) as oldest, pg_size_bytes(current_setting('wal_segment_size'))::int as bytes
  from pg_ls_dir('pg_wal', true, false) name where name ~ '^[0-9A-F]{24}$'`;

export function channelOf({ upgrade }: Journal): ChannelAddress {
  return { conninfo: masterOf(upgrade).source, key: upgrade.key };
}

export class StandbyUpgrade {
  readonly #context: UpgradeContext;
  readonly #warnings: string[] = [];
  #reportAt = 0;

  constructor(context: UpgradeContext) {
    this.#context = context;
  }

  /** Does the step of the journal's phase, and writes the next phase. After an error it is called again. */
  step(journal: Journal): Promise<void> {
    if (journal.phase === 'preparing') return this.#prepare(journal);
    if (journal.phase === 'prepared') return this.#awaitOutcome(journal);
    if (journal.phase === 'restoring') return this.#restore(journal);
    return journal.phase === 'committed' ? this.#swap(journal) : this.#start(journal);
  }

  /** The command cannot reach a worker whose server is down, so the failure goes into the new master's events. */
  async report(journal: Journal, reason: string): Promise<void> {
    if (performance.now() < this.#reportAt) return;
    const outcome = await pollOutcome(journal);
    if (outcome.kind !== 'committed') return;
    await withClient(outcome.source.conninfo, upgradeSession, async (client) => {
      await commitLocally(client);
      const text = `a step of the upgrade failed, and is tried again: ${reason}`;
      await recordNotice(client, journal.upgrade.id, journal.node, 'upgrade-step-failed', text);
    });
    this.#reportAt = performance.now() + reportEveryMs;
  }

  async #prepare(journal: Journal): Promise<void> {
    const { dataDirectory, control, logger } = this.#context;
    const { node, upgrade } = journal;
    const heartbeat = setInterval(() => void sendToMaster(channelOf(journal), { node }), heartbeatMs);
    try {
      logger.info('upgrade: stopping the old server');
      await control.withoutStarts(async () => {
        this.#refuseMaster();
        await stopOldServer(this.#context);
        this.#refuseMaster();
        await folders.setOldAside(dataDirectory, upgrade.fromMajor);
      });
      if (hasServerProcess(dataDirectory)) throw new Error('somebody has started its old server');
      const whyCopied = await this.#link(journal).catch((error: unknown) => maskedMessageOf(error));
      logger.info(
        `upgrade: ${whyCopied === null ? 'the files are linked' : `this server will be copied: ${whyCopied}`}`,
      );
      await writeJournal(dataDirectory, { ...journal, phase: 'prepared', whyCopied });
    } catch (error) {
      await this.#giveUp(journal, maskedMessageOf(error));
    } finally {
      clearInterval(heartbeat);
    }
  }

  #refuseMaster(): void {
    if (!existsSync(join(this.#context.dataDirectory, 'standby.signal')))
      throw new Error('it has been promoted');
  }

  /** This server has promised nothing yet. The cluster can be upgraded without a replica, but not without a node. */
  async #giveUp(journal: Journal, reason: string): Promise<void> {
    const { node, upgrade } = journal;
    if (upgrade.members.some(({ name, isReplica }) => name === node && isReplica)) throw new Error(reason);
    await sendToMaster(channelOf(journal), { node, abort: `${node} could not prepare: ${reason}` });
    await this.#goBack(journal, reason);
  }

  /** Returns null, or why this server has to be copied. */
  async #link(journal: Journal): Promise<string | null> {
    const { node, upgrade } = journal;
    const workspace = workspaceOf(this.#context.dataDirectory, upgrade);
    const [old, fresh] = [folders.oldIn(workspace.folder), folders.newIn(workspace.folder)];
    await this.#removeLinks(journal);
    if (upgrade.plan.copy) return '--copy was given';
    const channel = channelOf(journal);
    const state = await sendToMaster(channel, { node });
    if (state?.whyCopied !== undefined) return state.whyCopied;
    if (state?.stage !== 'linking' || state.shutdown === null)
      return 'it was away when the files were linked';
    const why = whyNotLinkable(old, await hasChecksums(workspace, old), state.shutdown);
    if (why !== null) return why;
    await linkStandby({ ...upgrade, old, fresh }, await fetchFiles(channel));
    return folders.holdsCluster(fresh, upgrade.newIdentifier) ? null : 'the master has sent another cluster';
  }

  async #removeLinks({ upgrade }: Journal): Promise<void> {
    const work = folders.workFolderOf(this.#context.dataDirectory);
    await folders.removeTablespaceFolders(folders.oldIn(work), upgrade.toMajor);
    await folders.removeTree(folders.newIn(work));
  }

  async #awaitOutcome(journal: Journal): Promise<void> {
    const { dataDirectory } = this.#context;
    const { node, upgrade, whyCopied = null } = journal;
    for (; ; await delay(pollMs)) {
      if ((await sendToMaster(channelOf(journal), { node, prepared: { whyCopied } })) !== null) continue;
      const { kind } = await pollOutcome(journal);
      if (kind === 'committed') break;
      if (kind === 'aborted') return this.#goBack(journal, 'the master has aborted it');
      if (isAbortedLocally(dataDirectory, upgrade))
        return this.#goBack(journal, 'an operator has aborted it');
    }
    const archiveSettings = archiveSettingsInAutoConf(dataDirectory);
    await writeJournal(dataDirectory, { ...journal, phase: 'committed', archiveSettings });
  }

  async #goBack(journal: Journal, reason: string): Promise<void> {
    const { dataDirectory, logger } = this.#context;
    logger.warn(`the upgrade is aborted: ${reason}`);
    // From here on this server has made no promise. It must not repeat one after a crash.
    await writeJournal(dataDirectory, { ...journal, phase: 'restoring', reason });
  }

  async #swap(journal: Journal): Promise<void> {
    const { dataDirectory } = this.#context;
    const { upgrade } = journal;
    if (journal.whyCopied !== null) {
      await this.#removeLinks(journal);
      await switchConfiguration(dataDirectory, upgrade);
      folders.prepareForCopy(dataDirectory, upgrade.toMajor);
    } else {
      if (folders.isNewAside(dataDirectory)) {
        await switchConfiguration(dataDirectory, upgrade);
        await folders.moveNewIn(dataDirectory, upgrade);
      }
      await folders.discardWorkFolder(dataDirectory, upgrade.newIdentifier);
    }
    await writeJournal(dataDirectory, { ...journal, phase: 'swapped' });
  }

  /** The worker may take part only when the local registry is the new cluster's. */
  async #start(journal: Journal): Promise<void> {
    const { dataDirectory, reloadSettings } = this.#context;
    await relocate(dataDirectory, findPostgres(journal.upgrade.plan.newBin));
    await reloadSettings();
    let followed = { name: '', since: 0 };
    for (; !(await this.#hasNewRegistry(journal)); await delay(pollMs)) {
      const outcome = await pollOutcome(journal);
      if (outcome.kind !== 'committed') followed.since = performance.now();
      else if (outcome.source.name !== followed.name || !hasServerProcess(dataDirectory)) {
        await this.#follow(journal, outcome.source);
        followed = { name: outcome.source.name, since: performance.now() };
      } else if (performance.now() > followed.since + streamTimeoutMs) {
        await this.#copyIfWalIsGone(journal, outcome.source);
        followed.name = '';
      }
    }
    await writeJournal(dataDirectory, { ...journal, phase: 'finishing', warnings: this.#warnings });
  }

  /** A copy repairs nothing else that keeps a standby from streaming. */
  async #copyIfWalIsGone(journal: Journal, from: Member): Promise<void> {
    const { dataDirectory, control } = this.#context;
    const [{ oldest, bytes }] = (await withClient(from.conninfo, upgradeSession, (client) =>
      queryRows(client, oldestWalSql),
    )) as [{ oldest: string; bytes: number }];
    if (segmentStart(oldest.padStart(24, '0'), bytes) <= readControlFile(dataDirectory).checkpoint)
      throw new Error(`the new server has not streamed from ${from.name}; its log has the reason`);
    this.#warn(`it is copied, because ${from.name} no longer has the WAL that it needs`);
    await control.stop('immediate', stopTimeoutMs);
    // The new cluster has its own links to these tables.
    await folders.removeTablespaceFolders(dataDirectory, journal.upgrade.fromMajor);
    await this.#copy(journal, from);
  }

  #warn(text: string): void {
    this.#context.logger.warn(`upgrade: ${text}`);
    this.#warnings.push(text);
  }

  /** clone_command is not used, because it would restore a backup of the old version. */
  async #copy({ upgrade }: Journal, { name, source }: Member): Promise<void> {
    const { dataDirectory, control, logger } = this.#context;
    logger.info(`upgrade: copying ${name}`);
    const { old, trouble } = await copyFrom({
      source,
      dataDirectory,
      binDirectory: upgrade.plan.newBin,
      nodes: control.nodes(),
      isOutdated: true,
      finish: markStale,
      onWarning: (text) => this.#warn(`pg_basebackup: ${text}`),
    });
    if (trouble !== undefined) this.#warn(`remove the old data in ${old}; the worker could not: ${trouble}`);
    await folders.discardWorkFolder(dataDirectory, upgrade.newIdentifier);
  }

  async #follow(journal: Journal, from: Member): Promise<void> {
    const { dataDirectory, control, logger } = this.#context;
    const [{ node, upgrade, whyCopied }, { name, source }] = [journal, from];
    const server = (named: string): Voter => ({
      ...upgrade,
      name: named,
      kind: 'node',
      conninfo: source,
      seqno: 0,
    });
    await control.stop('fast', stopTimeoutMs);
    const awaitsCopy = whyCopied !== null && !folders.holdsCluster(dataDirectory, upgrade.newIdentifier);
    if (awaitsCopy || control.unfinished() !== null) await this.#copy(journal, from);
    logger.info(`upgrade: starting PostgreSQL ${upgrade.toMajor} as a standby of ${name}`);
    const ballot = ballotText(upgrade.epoch);
    control.markStandbyOf(followConninfo(server(node), control.followed(), server(name), ballot), '');
    await control.start(startTimeoutMs);
  }

  #hasNewRegistry({ upgrade }: Journal): Promise<boolean> {
    const sql = 'select from pgkeeper.cluster_state where system_identifier = $1';
    return withClient(
      this.#context.settings().ownConninfo,
      upgradeSession,
      async (client) => (await queryRows(client, sql, [upgrade.newIdentifier])).length > 0,
    ).catch(() => false);
  }

  async #restore(journal: Journal): Promise<void> {
    const { dataDirectory } = this.#context;
    await folders.putOldBack(dataDirectory, journal.upgrade);
    await this.#context.startAgain();
    await writeJournal(dataDirectory, { ...journal, phase: 'aborted' });
  }
}
