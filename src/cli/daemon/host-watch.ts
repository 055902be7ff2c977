/** Watches the local server's program and systemd unit, and shows what it finds to commands and metrics. */
import { readlink } from 'node:fs/promises';
import type { Logger } from '../../logging.js';
import { type HostCondition, hostConditions, hostNoticeOf } from '../../postgres/reports/host-notices.js';
import { NoticeSessions } from '../../postgres/reports/notice-sessions.js';
import { runningPostmaster } from '../../process/log-file.js';
import type { ServerUnit } from '../../process/systemd/server-unit.js';

const everyMs = 2000;

const warnings: Readonly<Partial<Record<HostCondition, string>>> = {
  replaced:
    'the program of the running server was replaced on disk, so its libraries may not load; run: pgkeeper restart --pending',
  outside: 'the server runs outside its systemd unit, so systemctl does not control it; see pgkeeper check',
};

export interface HostWatchOptions {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly ownConninfo: string;
  readonly otherConninfos: () => readonly string[];
  readonly unit: ServerUnit;
  readonly logger: Pick<Logger, 'warn'>;
}

export class HostWatch {
  readonly #options: HostWatchOptions;
  readonly #sessions: ReadonlyMap<HostCondition, NoticeSessions>;
  #conditions: readonly HostCondition[] = [];
  #isStopping = false;
  /** A process never leaves its unit, so each postmaster is examined once. */
  #examined = { postmaster: '', isOutside: false };
  #timer: NodeJS.Timeout | undefined;
  #hasEnded = false;

  constructor(options: HostWatchOptions) {
    this.#options = options;
    const local = (): readonly string[] => [options.ownConninfo];
    const places: Readonly<Record<HostCondition, () => readonly string[]>> = {
      // The next master must not wait for this server.
      stopping: () => [options.ownConninfo, ...options.otherConninfos()],
      stopped: options.otherConninfos,
      replaced: local,
      outside: local,
    };
    this.#sessions = new Map(hostConditions.map((one) => [one, new NoticeSessions(places[one])]));
  }

  get conditions(): readonly HostCondition[] {
    return this.#conditions;
  }

  /** One round at a time, so that a hung disk occupies one thread at most. */
  async start(): Promise<void> {
    const conditions = await this.#examine().catch(() => this.#conditions);
    if (this.#hasEnded) return;
    void this.#show(this.#isStopping ? [...conditions, 'stopping'] : conditions);
    this.#timer = setTimeout(() => void this.start(), everyMs).unref();
  }

  stop(): void {
    this.#hasEnded = true;
    clearTimeout(this.#timer);
    void this.#show([]);
  }

  /** Shows that this host is stopping, from now until its server is down, and runs `work`. */
  async whileStopping(work: () => Promise<void>): Promise<void> {
    this.#isStopping = true;
    try {
      await this.#sessions.get('stopping')?.show(hostNoticeOf('stopping', this.#options.nodeName));
      await work();
    } finally {
      this.#isStopping = false;
    }
  }

  async #examine(): Promise<readonly HostCondition[]> {
    const { dataDirectory, unit } = this.#options;
    const running = await runningPostmaster(dataDirectory);
    if (running === null) return (await unit.keptStopped()) === null ? [] : ['stopped'];
    const postmaster = `${running.pid} ${running.startedAt}`;
    if (this.#examined.postmaster !== postmaster) {
      this.#examined = { postmaster, isOutside: unit.isOutside(running.pid) };
      if (this.#examined.isOutside) unit.noteStartOutside();
    }
    const program = await readlink(`/proc/${running.pid}/exe`).catch(() => '');
    return [
      ...(unit.stoppedByRoot() !== null && !this.#isStopping ? (['stopping'] as const) : []),
      ...(program.endsWith(' (deleted)') ? (['replaced'] as const) : []),
      ...(this.#examined.isOutside ? (['outside'] as const) : []),
    ];
  }

  async #show(conditions: readonly HostCondition[]): Promise<void> {
    const { nodeName, logger } = this.#options;
    for (const condition of conditions) {
      const warning = warnings[condition];
      if (warning !== undefined && !this.#conditions.includes(condition)) logger.warn(warning);
    }
    this.#conditions = conditions;
    await Promise.all(
      [...this.#sessions].map(([one, sessions]) =>
        sessions.show(conditions.includes(one) ? hostNoticeOf(one, nodeName) : null),
      ),
    );
  }
}
