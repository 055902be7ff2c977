/**
 * Restarts the local server when `pgkeeper restart` asks for it. The core is not involved: it sees a clean
 * stop and a start, exactly as if an operator had run pg_ctl. Also takes the requests of `pgkeeper stop` and `test-page`.
 */
import type pg from 'pg';
import type { Logger } from '../../logging.js';
import {
  inquiryMark,
  type RestartAnswer,
  type RestartRequest,
  readRequests,
  readyWith,
  showAnswer,
  verifiedDetail,
} from '../../postgres/reports/restart-request.js';
import type { StartFault } from '../../settings/cluster/start-fault.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { parseState } from '../../text/worker-state.js';
import type { WorkerView } from '../../worker/worker.js';
import type { RestartPause } from './restart-pause.js';

export interface RestartServiceOptions {
  readonly view: () => WorkerView;
  readonly isReplaced: () => boolean;
  readonly whyNoRestart: () => string | null;
  /** Runs the server's program, so only probes ask. Never rejects. */
  readonly startFaults: (timeoutMs: number) => Promise<readonly StartFault[]>;
  readonly restart: () => Promise<void>;
  readonly pause: Pick<RestartPause, 'during' | 'resumeLeftover'>;
  /** Leaves the cluster and stops the server. Throws if it cannot. */
  readonly stop: (endsPause: boolean) => void;
  /** Resolves with the error of event_command, or with null. */
  readonly testPage: () => Promise<string | null>;
  /** Gets the standing requests of `pgkeeper upgrade` after each poll. */
  readonly upgrade: (requests: readonly RestartRequest[]) => void;
  readonly ownConninfo: () => string;
  /** The other nodes show a failure, because the local server may be down then. */
  readonly otherConninfos: () => readonly string[];
  readonly logger: Pick<Logger, 'info' | 'warn'>;
}

/** Why the worker does not restart its server now, or null. */
export function restartRefusal(
  kind: RestartRequest['kind'],
  view: WorkerView,
  isReplaced = false,
): string | null {
  if (kind === 'probe' || kind === 'probe-stop') return null;
  if (view.masterLeaves) return 'a switchover is under way';
  if (kind === 'stop' || kind === 'stop-resume') return null;
  if (view.usesPermit === true) return 'it has no lease now, so a restart would cause a failover';
  const { name, role, isChanging } = parseState(view.state);
  // A standby whose program was replaced may be unable to stream until it is restarted.
  const isStandby = isReplaced ? role === 'standby' && !isChanging : name === 'standby:connected';
  const fits = kind === 'master' ? role === 'master' : isStandby;
  return fits ? null : `its state is ${view.state} now`;
}

/** A command waits 10 s for the answer, of which 3 s may pass before the worker sees the probe. */
const trialTimeoutMs = 5500;

function probeAnswer(faults: readonly StartFault[], mayRefuse: boolean): RestartAnswer {
  if (faults.length === 0) return { verdict: 'ready', detail: verifiedDetail };
  const detail = faults.map(({ text }) => text).join('; ');
  if (mayRefuse && faults.some(({ kind }) => kind === 'certain')) return { verdict: 'refused', detail };
  return readyWith(faults.every(({ kind }) => kind === 'unverified') ? 'note' : 'warning', detail);
}

export class RestartService {
  readonly #options: RestartServiceOptions;
  /** The tokens of the standing requests that were already handled. */
  #handled: readonly string[] = [];
  #running: Promise<void> | null = null;
  #wasMaster = false;

  constructor(options: RestartServiceOptions) {
    this.#options = options;
  }

  /** Reads the requests on the local server. Returns true if more may follow. It does not wait for a restart. */
  async poll(client: pg.Client): Promise<boolean> {
    const isMaster = parseState(this.#options.view().state).role === 'master';
    if (isMaster && !this.#wasMaster && this.#running === null)
      await this.#options.pause.resumeLeftover(client);
    this.#wasMaster = isMaster;
    const requests = (await readRequests(client)).filter(({ kind }) => kind !== 'start');
    const fresh = requests.filter(({ token }) => !this.#handled.includes(token));
    this.#handled = requests.map(({ token }) => token);
    const isUpgrade = ({ kind }: RestartRequest): boolean => kind.startsWith('upgrade-');
    this.#options.upgrade(requests.filter(isUpgrade));
    for (const request of fresh)
      if (request.kind === 'upgrade-check')
        this.#answer([this.#options.ownConninfo()], request.token, { verdict: 'ready', detail: 'ready' });
      else if (request.kind === 'test-page') void this.#testPage(request.token);
      else if (!isUpgrade(request)) this.#handle(request);
    return requests.some(({ token }) => !token.startsWith(inquiryMark));
  }

  /** Resolves when no restart is running. */
  async idle(): Promise<void> {
    await this.#running;
  }

  #handle({ kind, token }: RestartRequest): void {
    const { view, ownConninfo, isReplaced, whyNoRestart } = this.#options;
    const problem = kind.includes('stop') ? null : whyNoRestart();
    const refusal =
      this.#running === null
        ? (problem ?? restartRefusal(kind, view(), isReplaced()))
        : 'it is restarting already';
    if (refusal !== null) this.#answer([ownConninfo()], token, { verdict: 'refused', detail: refusal });
    else if (kind === 'probe' || kind === 'probe-stop') void this.#probe(token, kind === 'probe');
    else if (kind === 'stop' || kind === 'stop-resume') this.#stop(token, kind === 'stop-resume');
    else
      this.#running = this.#restart(token, kind === 'master').finally(() => {
        this.#running = null;
      });
  }

  async #probe(token: string, mayRefuse: boolean): Promise<void> {
    const { startFaults, ownConninfo } = this.#options;
    this.#answer([ownConninfo()], token, probeAnswer(await startFaults(trialTimeoutMs), mayRefuse));
  }

  async #testPage(token: string): Promise<void> {
    const error = await this.#options.testPage();
    const verdict = error === null ? 'ready' : 'failed';
    this.#answer([this.#options.ownConninfo()], token, { verdict, detail: error ?? 'sent' });
  }

  #stop(token: string, endsPause: boolean): void {
    try {
      this.#options.stop(endsPause);
    } catch (error) {
      this.#answer([this.#options.ownConninfo()], token, {
        verdict: 'failed',
        detail: maskedMessageOf(error),
      });
    }
  }

  async #restart(token: string, isMaster: boolean): Promise<void> {
    const { restart, pause, logger, ownConninfo, otherConninfos } = this.#options;
    logger.info('restarting the local PostgreSQL server, as requested by pgkeeper restart');
    try {
      await (isMaster ? pause.during(restart) : restart());
    } catch (error) {
      const detail = maskedMessageOf(error);
      logger.warn(`could not restart the local PostgreSQL server: ${detail}`);
      this.#answer([ownConninfo(), ...otherConninfos()], token, { verdict: 'failed', detail });
    }
  }

  #answer(conninfos: readonly string[], token: string, answer: RestartAnswer): void {
    // If no answer arrives, the command runs into its timeout.
    for (const conninfo of conninfos) showAnswer(conninfo, token, answer).catch(() => undefined);
  }
}
