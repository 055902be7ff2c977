/**
 * The worker's part of `pgkeeper upgrade` while it takes part in the cluster. It answers the requests of the command
 * and of the master's worker, and follows the journal. It does nothing unless an upgrade is under way.
 */

import { join } from 'node:path';
import type pg from 'pg';
import type { Logger } from '../../logging.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { queryRows, readServerFile, reloadServer } from '../../postgres/registry/cluster-settings.js';
import {
  commitLocally,
  forgetUpgrade,
  readUpgrade,
  recordEvent,
  recordNotice,
} from '../../postgres/registry/upgrade.js';
import type { RestartRequest } from '../../postgres/reports/restart-request.js';
import { removeEntryAsync, replaceFileAsync } from '../../process/files/durable-async.js';
import { runProgram } from '../../process/run-command.js';
import { markResuming } from '../../process/stop-mark.js';
import {
  isAbortedLocally,
  type Journal,
  journalName,
  journalOfNode,
  parseJournal,
  removeJournal,
  type Upgrade,
  writeJournal,
} from '../../process/upgrade-journal.js';
import type { Settings } from '../../settings/settings.js';
import { runtimePath } from '../../terminal/runtime-path.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { WorkerState } from '../../text/worker-state.js';
import { type MasterState, sendToMaster } from '../host/channel.js';
import { checkFolderOf, removeTablespaceFolders, spareFolderOf } from '../host/folders.js';
import { type CheckInput, checkInputVariable, reportName } from '../host/host-report.js';
import { removeWorkspace } from '../host/private-server.js';
import { announce } from './announce.js';
import { Finish } from './finish.js';
import { pollOutcome, upgradeSession } from './outcome.js';
import { channelOf } from './standby.js';
import { resumeArchiving } from './switch-configuration.js';

/** How long a standby that has all WAL may take to replay it. Otherwise it is copied. */
const replayTimeoutMs = 30_000;

export interface UpgradeServiceOptions {
  readonly settings: () => Settings;
  /** The flag or variable that sets bin_directory for this worker, or null. */
  readonly binDirectoryFrom: string | null;
  readonly state: () => WorkerState;
  /** Without the lease, the commit gate refuses every write. */
  readonly holdsLease: () => boolean;
  readonly masterConninfo: () => string | null;
  /** Ends the worker's part in the cluster. The journal says what to do next. */
  readonly leave: () => void;
  /** Ends the pause that the data directory's mark asks to end. */
  readonly endPause: () => void;
  /** Asks for a call of `run`. */
  readonly onTask: () => void;
  readonly logger: Pick<Logger, 'info' | 'warn' | 'debug'>;
}

export class UpgradeService {
  readonly #options: UpgradeServiceOptions;
  readonly #stopped = new AbortController();
  readonly #handled = new Set<string>();
  /** One task runs at a time: a check, its clean-up, or the beginning of an upgrade. */
  readonly #tasks: (() => Promise<void>)[] = [() => this.#recover()];
  /** The journal after the last task or step. */
  #followed: Journal | null = null;
  #check: { readonly token: string; readonly withdrawn: AbortController } | null = null;
  #finish: Finish | null = null;
  #linkingSince: number | null = null;
  #hasCheckpointed = false;
  #hasChannel = false;
  /** The removal of the old version's files. */
  #removal: { readonly id: string; readonly ended: Promise<void> } | null = null;
  #hasStoredWarningsOf = '';

  constructor(options: UpgradeServiceOptions) {
    this.#options = options;
  }

  get #data(): string {
    return this.#options.settings().dataDirectory ?? '';
  }

  /** Runs the waiting tasks, and then one step of the journal. It is busy while a standby follows the master's upgrade. */
  async run(): Promise<'busy' | 'idle' | 'asleep'> {
    const { logger } = this.#options;
    const attempt = async (work: () => Promise<void>): Promise<void> => {
      if (this.#stopped.signal.aborted) return;
      await work().catch((error: unknown) => logger.warn(`upgrade: ${maskedMessageOf(error)}`));
    };
    for (let task = this.#tasks.shift(); task !== undefined; task = this.#tasks.shift()) {
      this.#followed = null;
      await attempt(task);
      await attempt(async () => this.#follow(this.#journal()));
    }
    const before = this.#followed;
    if (before !== null)
      await attempt(async () => {
        const after = await this.#step(before).catch((error: unknown) => {
          logger.debug(`upgrade: ${maskedMessageOf(error)}`);
          return before;
        });
        await this.#follow(after);
      });
    if (this.#followed === null) return 'asleep';
    return this.#followed.phase === 'following' ? 'busy' : 'idle';
  }

  stop(): void {
    this.#stopped.abort();
    this.#check?.withdrawn.abort();
  }

  /** Takes the requests that stand on the local server now. */
  take(requests: readonly RestartRequest[]): void {
    const checks = requests.filter(({ kind }) => kind === 'upgrade-check');
    if (!checks.some(({ token }) => token === this.#check?.token)) this.#check?.withdrawn.abort();
    for (const { kind, token } of requests) {
      if (this.#handled.has(kind + token)) continue;
      this.#handled.add(kind + token);
      if (kind === 'upgrade-check') this.#queueCheck(token);
      else this.#queue(() => (kind === 'upgrade-begin' ? this.#begin(token) : this.#join(token)));
    }
  }

  #queue(task: () => Promise<void>): void {
    this.#tasks.push(task);
    this.#options.onTask();
  }

  /** Cleans up after the previous worker. */
  async #recover(): Promise<void> {
    const journal = this.#journal();
    if (journal?.phase === 'announced')
      await this.#abort(journal, 'the worker of the master was interrupted');
    await this.#removeCheck();
  }

  #isMaster(): boolean {
    return this.#options.state().role === 'master';
  }

  #journal(): Journal | null {
    return journalOfNode(this.#data, this.#options.settings().nodeName);
  }

  #onMaster<T>(work: (client: pg.Client) => Promise<T>): Promise<T> {
    const { settings, masterConninfo } = this.#options;
    const conninfo = this.#isMaster() ? settings().ownConninfo : masterConninfo();
    if (conninfo === null) return Promise.reject(new Error('no master is known'));
    return withClient(conninfo, upgradeSession, work);
  }

  /** The check runs in a process of its own, so that it cannot delay the worker. Its report ends with the request. */
  #queueCheck(token: string): void {
    this.#check?.withdrawn.abort();
    const withdrawn = new AbortController();
    this.#check = { token, withdrawn };
    withdrawn.signal.addEventListener('abort', () => this.#queue(() => this.#removeCheck()));
    this.#queue(async () => {
      const { nodeName: node, ownConninfo, cloneCommand } = this.#options.settings();
      const row = await this.#onMaster(readUpgrade);
      if (row?.id !== token) return;
      const { binDirectoryFrom } = this.#options;
      const input: CheckInput = {
        ...row,
        node,
        ownConninfo,
        masterConninfo: this.#options.masterConninfo(),
        cloneCommand,
        binDirectoryFrom,
        dataDirectory: this.#data,
      };
      const result = await runProgram(runtimePath(), [process.argv[1] ?? '', 'upgrade-check'], {
        timeoutMs: null,
        keepsRoot: true,
        environment: { [checkInputVariable]: JSON.stringify(input) },
        signal: withdrawn.signal,
      });
      if (result.ok || withdrawn.signal.aborted) return;
      const problems = [`its check failed: ${result.output || result.exit}`];
      await replaceFileAsync(
        join(this.#data, reportName),
        JSON.stringify({ id: token, node, problems, warnings: [] }),
      );
    });
  }

  async #removeCheck(): Promise<void> {
    await removeWorkspace(checkFolderOf(this.#data));
    await removeEntryAsync(join(this.#data, reportName));
  }

  async #begin(id: string): Promise<void> {
    const { settings, logger, leave } = this.#options;
    try {
      if (!this.#isMaster()) throw new Error(`${settings().nodeName} is no longer the master`);
      logger.info('upgrade: creating the new cluster, as requested by pgkeeper upgrade');
      await announce(id, settings());
      leave();
    } catch (error) {
      const journal = this.#journal();
      if (journal?.upgrade.id === id) await this.#abort(journal, maskedMessageOf(error));
      else await this.#recordAbort(id, maskedMessageOf(error));
    }
  }

  async #abort(journal: Journal, reason: string): Promise<void> {
    this.#options.logger.warn(`the upgrade is aborted: ${reason}`);
    if (journal.endsPause === true) {
      markResuming(this.#data, true);
      this.#options.endPause();
    }
    await writeJournal(this.#data, { ...journal, phase: 'aborted', reason });
  }

  #recordAbort(id: string, reason: string): Promise<void> {
    return this.#onMaster(async (client) => {
      await commitLocally(client);
      const event = {
        code: 'upgrade-aborted',
        sentence: `the major upgrade was aborted: ${reason}`,
        details: { reason },
      } as const;
      await recordEvent(client, id, this.#options.settings().nodeName, event);
      await forgetUpgrade(client, id);
    });
  }

  async #join(id: string): Promise<void> {
    const { settings, logger } = this.#options;
    const journal = parseJournal(await this.#onMaster((client) => readServerFile(client, journalName)));
    if (journal?.upgrade.id !== id || journal.phase !== 'announced') return;
    await writeJournal(this.#data, {
      node: settings().nodeName,
      upgrade: journal.upgrade,
      phase: 'following',
    });
    logger.info(`upgrade: ${journal.node} begins the upgrade to PostgreSQL ${journal.upgrade.toMajor}`);
    [this.#linkingSince, this.#hasCheckpointed, this.#hasChannel] = [null, false, false];
  }

  async #follow(journal: Journal | null): Promise<void> {
    this.#followed = journal;
    if (journal === null) await removeWorkspace(spareFolderOf(this.#data));
  }

  async #step(journal: Journal): Promise<Journal | null> {
    const { upgrade, node, phase, reason = '' } = journal;
    if (phase === 'following')
      return (await this.#isAborted(journal))
        ? writeJournal(this.#data, { ...journal, phase: 'aborted' })
        : journal;
    // A rewind or a copy would put the journal back.
    if (!this.#options.state().isSettled) return journal;
    if (phase === 'finishing' && !(await this.#isFinished(journal))) return journal;
    if (phase === 'aborted' && node === upgrade.master) await this.#recordAbort(upgrade.id, reason);
    await removeJournal(this.#data);
    return null;
  }

  /** The old standby serves reads while pg_upgrade runs. When that has ended, the worker leaves the cluster. */
  async #isAborted(journal: Journal): Promise<boolean> {
    const { node, upgrade } = journal;
    // A server would log each attempt to reach the channel, so the servers are asked until the channel has answered.
    const found = this.#hasChannel ? null : await pollOutcome(journal);
    const mayListen = found === null || (found.kind === 'open' && !found.isMasterUp);
    const state = mayListen ? await sendToMaster(channelOf(journal), { node }) : null;
    const outcome = found?.kind ?? 'open';
    this.#hasChannel = state !== null;
    if (outcome === 'aborted' || isAbortedLocally(this.#data, upgrade)) return true;
    const standing = await this.#standing(state).catch(() => 'down' as const);
    if (standing === 'promoted') {
      await sendToMaster(channelOf(journal), { node, abort: `${node} has been promoted` });
      return true;
    }
    if (state?.stage === 'linking') this.#linkingSince ??= performance.now();
    const mayReplay =
      standing === 'replaying' && performance.now() < (this.#linkingSince ?? 0) + replayTimeoutMs;
    if (outcome === 'committed' || (state?.stage === 'linking' && !mayReplay)) {
      await writeJournal(this.#data, { ...journal, phase: 'preparing' });
      this.#options.leave();
    }
    return false;
  }

  /** Compares the local server with the master's shutdown checkpoint. */
  #standing(state: MasterState | null): Promise<'promoted' | 'replaying' | 'settled'> {
    const sql = `select pg_is_in_recovery() as "isStandby", pg_last_wal_replay_lsn() > $1::pg_lsn as "hasReplayed",
      pg_last_wal_receive_lsn() > $1::pg_lsn and current_setting('recovery_min_apply_delay') = '0' as "willReplay"`;
    return withClient(this.#options.settings().ownConninfo, upgradeSession, async (client) => {
      const [found] = await queryRows<Record<string, boolean | null>>(client, sql, [
        state?.shutdown?.checkpoint ?? null,
      ]);
      if (found?.['isStandby'] === false) return 'promoted';
      if (found?.['hasReplayed'] !== true) return found?.['willReplay'] === true ? 'replaying' : 'settled';
      // The restartpoint is written while pg_upgrade runs, and not by the stop.
      if (!this.#hasCheckpointed) void this.#checkpoint();
      return 'settled';
    });
  }

  async #checkpoint(): Promise<void> {
    this.#hasCheckpointed = true;
    const checkpoint = (client: pg.Client): Promise<unknown> =>
      queryWithTimeout(client, 'checkpoint', [], 3_600_000);
    await withClient(this.#options.settings().ownConninfo, upgradeSession, checkpoint).catch(() => undefined);
  }

  async #storeWarnings({ node, upgrade: { id }, warnings = [] }: Journal): Promise<void> {
    if (this.#hasStoredWarningsOf === id || warnings.length === 0) return;
    await this.#onMaster(async (client) => {
      await commitLocally(client);
      for (const text of warnings) await recordNotice(client, id, node, 'upgrade-warning', text);
    });
    this.#hasStoredWarningsOf = id;
  }

  /** The old files go only when the local server runs the new cluster, and its master has got the lease. */
  async #beginRemoval(
    client: pg.Client,
    { id, newIdentifier, fromMajor }: Upgrade,
    isOver: boolean,
  ): Promise<void> {
    if (this.#removal?.id === id) return;
    const sql = `select from pgkeeper.cluster_state c, pg_control_system() s
      where c.system_identifier = $1 and s.system_identifier::text = $1
        and ($2 or exists (select from pgkeeper.events where code in ('master-ready', 'lease-kept')
          and id > (select max(id) from pgkeeper.events where code = 'upgraded')))`;
    if ((await queryRows(client, sql, [newIdentifier, isOver])).length === 0) return;
    const { settings, logger } = this.#options;
    const remove = async (): Promise<void> => {
      logger.info(`upgrade: removing the files of PostgreSQL ${fromMajor}`);
      await removeTablespaceFolders(this.#data, fromMajor);
      await removeWorkspace(spareFolderOf(this.#data));
    };
    const ended = remove().catch(async (error: unknown) => {
      const text = `files of PostgreSQL ${fromMajor} are left: ${maskedMessageOf(error)}`;
      logger.warn(`upgrade: ${text}`);
      await this.#onMaster((master) =>
        recordNotice(master, id, settings().nodeName, 'upgrade-warning', text),
      ).catch(() => undefined);
    });
    this.#removal = { id, ended };
  }

  #isFinished(journal: Journal): Promise<boolean> {
    const { settings, logger } = this.#options;
    const { ownConninfo, nodeName } = settings();
    const { upgrade } = journal;
    return withClient(ownConninfo, upgradeSession, async (client) => {
      // A delayed replica has an old row.
      const found = await (this.#isMaster() ? readUpgrade(client) : this.#onMaster(readUpgrade));
      const row = found?.id === upgrade.id ? found : null;
      const isServing = !this.#isMaster() || this.#options.holdsLease();
      if (isServing) await this.#storeWarnings(journal);
      await this.#beginRemoval(client, upgrade, row === null);
      if (row?.pending?.includes('prepare-archive') !== true && (await resumeArchiving(this.#data, journal)))
        await reloadServer(client);
      if (row === null) {
        await this.#removal?.ended;
        logger.info(`the upgrade to PostgreSQL ${upgrade.toMajor} is finished`);
      } else if (this.#isMaster() && isServing) {
        const warn = (message: string): void => logger.warn(message);
        const { signal } = this.#stopped;
        this.#finish ??= new Finish({
          upgrade,
          nodeName,
          ownConninfo,
          dataDirectory: this.#data,
          warn,
          signal,
        });
        await this.#finish.run(client, row);
      }
      return row === null;
    });
  }
}
