/** Watches the local server's program and systemd unit, and shows what it finds to commands and metrics. */
import { readlinkSync } from 'node:fs';
import type { Warnings } from '../../jobs/warnings.js';
import { formatHostNotice, type HostCondition, hostConditions } from '../../postgres/reports/host-notices.js';
import { NoticeSessions } from '../../postgres/reports/notice-sessions.js';
import { runningPostmaster } from '../../process/postmaster.js';
import type { ServerUnit } from '../../process/systemd/server-unit.js';

const warningTexts: Readonly<Partial<Record<HostCondition, string>>> = {
  replaced:
    'the program of the running server was replaced on disk, so its libraries may not load; run: pgkeeper restart --pending',
  outside: 'the server runs outside its systemd unit, so systemctl does not control it; see pgkeeper check',
  'not-listening': 'the server does not listen at its registered address, so no other node reaches it',
  'no-address': "this host lacks the node's registered address, so no other node reaches the server",
};

export interface HostWatchOptions {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly ownConninfo: string;
  readonly otherConninfos: () => readonly string[];
  readonly unit: ServerUnit;
  /** Those of `ListenWatch`. */
  readonly listenConditions: () => readonly HostCondition[];
  readonly warnings: Warnings;
}

interface Postmaster {
  readonly pid: number;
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

  constructor(options: HostWatchOptions) {
    this.#options = options;
    const local = (): readonly string[] => [options.ownConninfo];
    const everywhere = (): readonly string[] => [options.ownConninfo, ...options.otherConninfos()];
    const places: Readonly<Record<HostCondition, () => readonly string[]>> = {
      // The next master must not wait for this server.
      stopping: everywhere,
      'not-listening': everywhere,
      'no-address': everywhere,
      stopped: options.otherConninfos,
      replaced: local,
      outside: local,
    };
    this.#sessions = new Map(hostConditions.map((one) => [one, new NoticeSessions(places[one])]));
  }

  get conditions(): readonly HostCondition[] {
    return this.#conditions;
  }

  async run(): Promise<void> {
    const conditions = await this.#examine().catch(() => this.#conditions);
    void this.#show(this.#isStopping ? [...conditions, 'stopping'] : conditions);
  }

  stop(): void {
    void this.#show([]);
  }

  /** Shows that this host is stopping, from now until its server is down, and runs `work`. */
  async whileStopping(work: () => Promise<void>): Promise<void> {
    this.#isStopping = true;
    try {
      await this.#sessions.get('stopping')?.show(formatHostNotice('stopping', this.#options.nodeName));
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
      ...this.#options.listenConditions(),
    ];
  }

  async #show(conditions: readonly HostCondition[]): Promise<void> {
    const { nodeName, warnings } = this.#options;
    warnings.warn('host', ...conditions.map((one) => warningTexts[one] ?? ''));
    this.#conditions = conditions;
    await Promise.all(
      [...this.#sessions].map(([one, sessions]) =>
        sessions.show(conditions.includes(one) ? formatHostNotice(one, nodeName) : null),
      ),
    );
  }
}

/** Null if the process has ended. The kernel answers from memory, so a hung disk does not block this. */
function linkOf(pid: number, name: 'cwd' | 'exe'): string | null {
  try {
    return readlinkSync(`/proc/${pid}/${name}`);
  } catch {
    return null;
  }
}
