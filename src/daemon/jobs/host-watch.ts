/** Watches the local server's program and systemd unit, and shows what it finds to commands and metrics. */
import { readlinkSync } from 'node:fs';
import type { Logger } from '../../logging.js';
import { type HostCondition, hostConditions, hostNoticeOf } from '../../postgres/reports/host-notices.js';
import { NoticeSessions } from '../../postgres/reports/notice-sessions.js';
import { runningPostmaster } from '../../process/postmaster.js';
import type { ServerUnit } from '../../process/systemd/server-unit.js';
import { untilTickMs } from '../../process/tick.js';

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

interface Postmaster {
  readonly pid: string;
  readonly folder: string;
  readonly isOutside: boolean;
}

export class HostWatch {
  readonly #options: HostWatchOptions;
  readonly #sessions: ReadonlyMap<HostCondition, NoticeSessions>;
  #conditions: readonly HostCondition[] = [];
  #isStopping = false;
  /** A process never leaves its unit, so each postmaster is examined once. */
  #examined: Postmaster | null = null;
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
    this.#timer = setTimeout(() => void this.start(), untilTickMs(everyMs)).unref();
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
    if (this.#examined === null || linkOf(this.#examined.pid, 'cwd') !== this.#examined.folder) {
      this.#examined = null;
      const running = await runningPostmaster(dataDirectory);
      const folder = running === null ? null : linkOf(running.pid, 'cwd');
      if (running === null || folder === null) return (await unit.keptStopped()) === null ? [] : ['stopped'];
      this.#examined = { pid: running.pid, folder, isOutside: unit.isOutside(running.pid) };
      if (this.#examined.isOutside) unit.noteStartOutside();
    }
    const program = linkOf(this.#examined.pid, 'exe') ?? '';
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

/** Null if the process has ended. The kernel answers from memory, so a hung disk does not block this. */
function linkOf(pid: string, name: 'cwd' | 'exe'): string | null {
  try {
    return readlinkSync(`/proc/${pid}/${name}`);
  } catch {
    return null;
  }
}
