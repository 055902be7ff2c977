/** Shows on the other nodes why the local server does not start, and how to repair it. */

import type { ReasonRecord } from '../../core/model/reasons.js';
import type { Registry } from '../../core/model/types.js';
import type { Next } from '../../jobs/scheduler.js';
import type { Warnings } from '../../jobs/warnings.js';
import { withClient } from '../../postgres/client/connect.js';
import { NoticeSessions } from '../../postgres/reports/notice-sessions.js';
import {
  type StartFailure,
  startFailureComment,
  startFailureSession,
} from '../../postgres/reports/start-failure.js';
import { recordEvents } from '../../postgres/voting/registry-writes.js';
import { readUnfinished } from '../../process/copy/unfinished-data.js';
import { findMaster, type KnownNode } from '../../process/known-nodes.js';
import { emptyNodeFix } from '../../text/copy-advice.js';
import { howToReplaceData } from '../../text/platform-advice.js';
import { shortStartError, withoutMiddle } from '../../text/start-error.js';
import { howToJoinAgain, isEmptied, type LocalNode } from './emptied-node.js';

const session = { applicationName: 'pgkeeper upkeep', connectTimeoutMs: 3000 };

export interface StartWatchOptions extends LocalNode {
  readonly warnings: Warnings;
  readonly nodes: () => readonly KnownNode[];
  /** A worker that knows none cannot write its events itself. */
  readonly registry: () => Registry | null;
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
    const { code } = record;
    // The error of an empty node stays visible while its worker tries again.
    if (code === 'server-start-failed' || (code === 'rejoin-failed' && this.#isUnfinished())) {
      this.#failure = record;
      this.#options.onFailure();
    } else if (
      ['server-started', 'server-back', 'rejoined', 'rejoin-failed'].includes(code) ||
      (code === 'rejoin-started' && !this.#isUnfinished())
    )
      this.#failure = null;
  }

  async run(): Promise<Next> {
    const { warnings, registry } = this.#options;
    const failure = this.#failure;
    if (failure === null) {
      this.#isRecorded = false;
      warnings.clear('start');
      this.stop();
      return 'asleep';
    }
    const report = this.#reportOf(failure);
    const when =
      report.isEmpty === true ? 'it is empty:' : 'if its data are damaged, and another node is master,';
    warnings.warn('start', `the server does not start; ${when} ${report.repair}`);
    await this.#sessions.show(startFailureSession, startFailureComment(report));
    if (!this.#isRecorded && registry() === null) await this.#record(failure).catch(() => undefined);
    return 'idle';
  }

  stop(): void {
    void this.#sessions.show(null);
  }

  #isUnfinished(): boolean {
    return readUnfinished(this.#options.dataDirectory) !== null;
  }

  #reportOf({ details }: ReasonRecord): StartFailure {
    const { nodeName: node, dataDirectory, platform } = this.#options;
    const registry = this.#options.registry();
    const detail = String(details['detail']);
    if (this.#isUnfinished())
      return { node, error: withoutMiddle(detail), repair: emptyNodeFix(node), isEmpty: true };
    if (registry !== null && isEmptied(dataDirectory)) {
      const repair = howToJoinAgain(registry, this.#options);
      return { node, error: 'its data directory has no PG_VERSION', repair, isEmpty: true };
    }
    return { node, error: shortStartError(detail), repair: howToReplaceData(node, dataDirectory, platform) };
  }

  async #record(failure: ReasonRecord): Promise<void> {
    const { nodes, nodeName } = this.#options;
    const { conninfo, epoch } = await findMaster(nodes(), nodeName);
    await withClient(conninfo, session, (client) => recordEvents(client, nodeName, [{ ...failure, epoch }]));
    this.#isRecorded = true;
  }
}
