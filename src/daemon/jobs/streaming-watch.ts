/**
 * While the local standby does not stream, finds the error, logs it and shows it to commands. While it
 * streams, this sends no query and keeps no session. No decision depends on it.
 */

import type pg from 'pg';
import { homeOfServer } from '../../cluster/connection/streaming-error.js';
import { guardCausesCopy } from '../../core/formats/restore-command.js';
import type { NodeView } from '../../core/node-view.js';
import type { Next } from '../../jobs/scheduler.js';
import type { Warnings } from '../../jobs/warnings.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import {
  isWalRemoved,
  probeConninfo,
  probeReceiver,
  type Receiver,
  readReceiver,
} from '../../postgres/client/receiver-probe.js';
import { showStreamingError, streamingErrorSession } from '../../postgres/reports/streaming-error.js';
import { oneLine } from '../../text/one-line.js';
import { parseState } from '../../text/worker-state.js';

const timeoutMs = 3000;
/** A change of the upstream server or of the slot interrupts the stream for less than this. */
const firstProbeTicks = 3;
/** Without contact to the master an election is likely, and the trial waits until it should be over. */
const uncertainTicks = 30;
const retryTicks = 10;
/** A WAL receiver that is refused after its login shows as streaming for a moment. */
const recoveryTicks = 2;

export type WatchedView = Pick<NodeView, 'state' | 'server' | 'isNonVoting'>;

/** Decides, once a tick of one second, whether to make a trial or to withdraw the error. */
export class ProbeSchedule {
  #failing = 0;
  #streaming = 0;
  #nextProbe = 0;

  next({ state, server }: WatchedView): 'try' | 'wait' | 'withdraw' {
    const { role, isChanging, isSettled } = parseState(state);
    const isStandby = server?.inRecovery === true && !server.fenced;
    const isBusy = role === 'master' || isChanging;
    this.#streaming = server?.walReceiver?.status === 'streaming' ? this.#streaming + 1 : 0;
    if (!isStandby || isBusy || this.#streaming >= recoveryTicks) {
      this.#failing = 0;
      this.#nextProbe = 0;
      return 'withdraw';
    }
    if (this.#streaming > 0) return 'wait';
    this.#failing += 1;
    if (this.#failing < Math.max(this.#nextProbe, isSettled ? firstProbeTicks : uncertainTicks))
      return 'wait';
    this.#nextProbe = this.#failing + retryTicks;
    return 'try';
  }
}

export interface StreamingWatchOptions {
  readonly view: () => WatchedView;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  readonly warnings: Warnings;
}

export class StreamingWatch {
  readonly #options: StreamingWatchOptions;
  #schedule = new ProbeSchedule();
  readonly #session = new KeptSession(streamingErrorSession);
  readonly #home: string | undefined;
  #trial: AbortController | null = null;

  constructor(options: StreamingWatchOptions) {
    this.#options = options;
    this.#home = homeOfServer(options.dataDirectory);
  }

  stop(): void {
    this.#schedule = new ProbeSchedule();
    this.#withdraw();
  }

  /** Ends a running trial at once, for an election or a switchover. */
  interrupt(): void {
    this.#trial?.abort();
  }

  /** It does not wait for a trial, because a later tick may have to end that. */
  run(): Next {
    const action = this.#schedule.next(this.#options.view());
    if (action === 'withdraw') this.#withdraw();
    if (action !== 'try' || this.#trial !== null) return 'idle';
    this.#trial = new AbortController();
    void this.#try(this.#trial.signal)
      .catch(() => undefined)
      .finally(() => {
        this.#trial = null;
      });
    return 'idle';
  }

  #withdraw(): void {
    this.interrupt();
    this.#session.end();
    this.#options.warnings.clear('streaming');
  }

  /** It makes a trial of its own, because the error of a lost slot hides that of the removed WAL. */
  async #needsGuardedArchive(receiver: Receiver): Promise<boolean> {
    const { server, isNonVoting } = this.#options.view();
    if (server?.isArchiveGuarded !== true || isNonVoting === true || receiver.conninfo === '') return false;
    try {
      return await isWalRemoved(probeConninfo(receiver.conninfo, this.#home), receiver);
    } catch {
      // The first trial has reported the invalid conninfo.
      return false;
    }
  }

  async #try(signal: AbortSignal): Promise<void> {
    const { ownConninfo, warnings } = this.#options;
    const login = { applicationName: 'pgkeeper trial', connectTimeoutMs: timeoutMs };
    const receiver = await withClient(ownConninfo, login, readReceiver);
    if (receiver === null || signal.aborted) return;
    const found = await probeReceiver(receiver, { home: this.#home, signal });
    const needsArchive = found !== null && (await this.#needsGuardedArchive(receiver));
    if (signal.aborted) return;
    // The standby's own receiver may have taken its slot since the trial began.
    const hasReceiver = async (client: pg.Client): Promise<boolean> =>
      (
        await queryWithTimeout(
          client,
          `select from pg_stat_wal_receiver where status = 'streaming'`,
          [],
          timeoutMs,
        )
      ).rows.length > 0;
    if (found === null || (found.isSlotInUse === true && (await withClient(ownConninfo, login, hasReceiver))))
      return this.#session.end();
    const error = oneLine(found.message) + (needsArchive ? `; ${guardCausesCopy}` : '');
    warnings.warn('streaming', `this standby does not stream: ${error}`);
    await this.#session.run(ownConninfo, timeoutMs, (client) => showStreamingError(client, error));
    if (signal.aborted) this.#session.end();
  }
}
