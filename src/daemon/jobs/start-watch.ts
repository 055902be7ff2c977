/** Shows on the other nodes why the local server does not start, and how to repair it. */
import type { ReasonRecord } from '../../core/model/reasons.js';
import { withClient } from '../../postgres/client/connect.js';
import { NoticeSessions } from '../../postgres/reports/notice-sessions.js';
import { startFailureComment, startFailureSession } from '../../postgres/reports/start-failure.js';
import { recordEvents } from '../../postgres/voting/registry-writes.js';
import { findMaster, type KnownNode } from '../../process/known-nodes.js';
import { localPlatform } from '../../process/platform.js';
import { howToReplaceData } from '../../text/platform-advice.js';
import type { Next } from './scheduler.js';
import type { Warnings } from './warnings.js';

const maxErrorLength = 300;
const session = { applicationName: 'pgkeeper upkeep', connectTimeoutMs: 3000 };

export interface StartWatchOptions {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly warnings: Warnings;
  readonly nodes: () => readonly KnownNode[];
  /** Only then does the worker write its events itself. */
  readonly knowsRegistry: () => boolean;
  readonly onFailure: () => void;
}

export class StartWatch {
  readonly #options: StartWatchOptions;
  readonly #sessions: NoticeSessions;
  #failure: ReasonRecord | null = null;
  #isRecorded = false;

  constructor(options: StartWatchOptions) {
    const { nodes, nodeName } = options;
    this.#options = options;
    this.#sessions = new NoticeSessions(() =>
      nodes().flatMap(({ name, conninfo }) => (name === nodeName ? [] : conninfo)),
    );
  }

  onDecision(record: ReasonRecord): void {
    if (record.code === 'server-start-failed') {
      this.#failure = record;
      this.#options.onFailure();
    } else if (['server-started', 'server-back', 'rejoin-started'].includes(record.code))
      this.#failure = null;
  }

  async run(): Promise<Next> {
    const { nodeName: node, dataDirectory, warnings, knowsRegistry } = this.#options;
    const failure = this.#failure;
    if (failure === null) {
      this.#isRecorded = false;
      warnings.clear('start');
      this.stop();
      return 'asleep';
    }
    const repair = howToReplaceData(node, dataDirectory, localPlatform(dataDirectory));
    warnings.warn(
      'start',
      `the server does not start; if its data are damaged, and another node is master, ${repair}`,
    );
    // The lines of the server's log are at the end.
    const error = String(failure.details['detail']).slice(-maxErrorLength);
    await this.#sessions.show(startFailureSession, startFailureComment({ node, repair, error }));
    if (!this.#isRecorded && !knowsRegistry()) await this.#record(failure).catch(() => undefined);
    return 'idle';
  }

  stop(): void {
    void this.#sessions.show(null);
  }

  async #record(failure: ReasonRecord): Promise<void> {
    const { nodes, nodeName } = this.#options;
    const { conninfo, epoch } = await findMaster(nodes(), nodeName);
    await withClient(conninfo, session, (client) => recordEvents(client, nodeName, [{ ...failure, epoch }]));
    this.#isRecorded = true;
  }
}
