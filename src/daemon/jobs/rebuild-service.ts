/** The worker's part of `pgkeeper rebuild`. It takes the request on the master, has the core make the copy, and reports. */

import type pg from 'pg';
import { withSession } from '../../cluster/connection/session.js';
import { hasOtherCopy, rebuildProblem } from '../../cluster/diagnosis/moves/rebuild.js';
import { type ClusterPoll, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import type { ReasonRecord } from '../../core/model/reasons.js';
import type { Next } from '../../jobs/scheduler.js';
import type { SharedSession } from '../../jobs/shared-session.js';
import { pollUntil } from '../../poll-until.js';
import {
  canUseRebuilds,
  claimRebuild,
  type RebuildReport,
  reportRebuild,
} from '../../postgres/registry/rebuilds.js';
import { formatPreview, readRebuildWork } from '../../postgres/reports/rebuild-preview.js';
import { type RestartAnswer, showAnswer } from '../../postgres/reports/restart-request.js';
import type { CopyProgress } from '../../process/copy/fill-options.js';
import { readUnfinished } from '../../process/copy/unfinished-data.js';
import { findMaster } from '../../process/known-nodes.js';
import type { LocalServer } from '../../process/own-server.js';
import { formatBytes } from '../../text/bytes.js';
import { emptyNodeFix } from '../../text/copy-advice.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { Worker } from '../../worker/worker.js';
import { NoDataDirectory, planRebuild, previewRebuild, type RebuildTarget } from './rebuild-plan.js';

const connectMs = 3000;
/** The worker may be in an attempt to start its server, which takes a minute at most. */
const maxWaitMs = 70_000;

export interface RebuildServiceOptions extends RebuildTarget {
  readonly worker: Worker;
  readonly server: LocalServer;
  readonly sessionOnMaster: SharedSession;
  /** Null while the worker knows no cluster state, as when its server has never started. */
  readonly masterConninfo: () => string | null;
}

export class RebuildService {
  readonly #options: RebuildServiceOptions;
  #foundMaster: string | null = null;
  #hasTable = false;
  /** Not null from the claim of a request until its outcome is stored. */
  #report: RebuildReport | null = null;
  #isCopying = false;
  /** The open questions of dry runs, which have their answer or are getting it. */
  #previewTokens: readonly string[] = [];
  /** The operator was last told that the old data stay during the copy. */
  #hasPromisedToKeep = false;

  constructor(options: RebuildServiceOptions) {
    this.#options = options;
  }

  async run(): Promise<Next> {
    const { nodeName, server, sessionOnMaster, masterConninfo } = this.#options;
    try {
      if (masterConninfo() === null)
        this.#foundMaster ??= (await findMaster(server.nodes(), nodeName)).conninfo;
      const master = masterConninfo() ?? this.#foundMaster ?? '';
      await sessionOnMaster.use((session) =>
        session.run(master, connectMs, (client) => this.#exchange(client, master)),
      );
    } catch {
      // A missing master is reported elsewhere.
      this.#foundMaster = null;
      this.#hasTable = false;
    }
    return this.#report === null && this.#previewTokens.length === 0 ? 'idle' : 'busy';
  }

  onDecision({ code, details }: ReasonRecord): void {
    if (!this.#isCopying || !['rejoined', 'rejoin-failed', 'rejoin-refused'].includes(code)) return;
    this.#isCopying = false;
    const { nodeName, dataDirectory } = this.#options;
    const isEmpty = readUnfinished(dataDirectory) !== null;
    const outcome = isEmpty
      ? `. Its old data are gone, so ${nodeName} is empty; ${emptyNodeFix(nodeName)}`
      : '';
    this.#report = {
      state: code === 'rejoined' ? 'done' : 'failed',
      detail: `${details['detail']}${outcome}`,
    };
  }

  async #exchange(client: pg.Client, master: string): Promise<void> {
    const [{ nodeName }, report] = [this.#options, this.#report];
    if (report !== null) {
      await reportRebuild(client, nodeName, report);
      if (report.state !== 'running') this.#report = null;
      return;
    }
    this.#hasTable ||= await canUseRebuilds(client);
    if (!this.#hasTable) return;
    const { isRequested, previewTokens } = await readRebuildWork(client, nodeName);
    for (const token of previewTokens.filter((one) => !this.#previewTokens.includes(one)))
      this.#preview(master)
        .then((answer) => showAnswer(master, token, answer))
        // The command reports that it got no answer.
        .catch(() => undefined);
    this.#previewTokens = previewTokens;
    if (!isRequested || !(await claimRebuild(client, nodeName))) return;
    this.#report = { state: 'running', detail: 'checking the cluster' };
    this.#begin(master).catch((error: unknown) => {
      this.#report = { state: verdictOf(error), detail: maskedMessageOf(error) };
    });
  }

  /** The verdicts are those that the rebuild would have. */
  async #preview(master: string): Promise<RestartAnswer> {
    let isPlanned = false;
    try {
      const rebuild = planRebuild(await this.#verify(master), this.#options);
      isPlanned = true;
      const preview = await previewRebuild(rebuild, this.#options);
      this.#hasPromisedToKeep = preview.oldData !== 'removed-first';
      return { verdict: 'ready', detail: formatPreview(preview) };
    } catch (error) {
      return { verdict: isPlanned ? 'failed' : verdictOf(error), detail: maskedMessageOf(error) };
    }
  }

  async #begin(master: string): Promise<void> {
    const { worker, server, nodeName } = this.#options;
    const mustKeep = this.#hasPromisedToKeep;
    this.#hasPromisedToKeep = false;
    const rebuild = planRebuild(await this.#verify(master), this.#options);
    await pollUntil({ everyMs: 200, timeoutMs: maxWaitMs }, () => worker.mayRebuild(rebuild));
    if (!worker.mayRebuild(rebuild))
      throw new Error(`its worker is busy, in the state ${worker.view().state}`);
    server.watchNextRejoin({
      beforeStop: async (plan) => {
        if (mustKeep && plan?.whyEmptied !== undefined)
          throw new Error(`the old data can no longer stay during the copy: ${plan.whyEmptied}`);
        const cluster = await this.#verify(master);
        if (
          cluster.registry.epoch !== rebuild.epoch ||
          (rebuild.mayEmpty && !hasOtherCopy(cluster, nodeName))
        )
          throw new Error('the cluster has changed since the request');
        this.#report = { state: 'running', detail: `copying ${rebuild.master}` };
      },
      onProgress: (progress) => {
        if (this.#isCopying)
          this.#report = { state: 'running', detail: `copying ${rebuild.master}: ${progressText(progress)}` };
      },
    });
    this.#isCopying = true;
    this.#report = { state: 'running', detail: `checking that ${rebuild.master} can be copied` };
    worker.rebuild(rebuild);
  }

  async #verify(master: string): Promise<ClusterPoll> {
    const cluster = await withSession(master, pollWithReplicas);
    if (cluster === null) throw new Error('no node is registered');
    const problem = rebuildProblem(cluster, this.#options.nodeName);
    if (problem !== null) throw new Error(problem);
    return cluster;
  }
}

const verdictOf = (error: unknown): 'failed' | 'refused' =>
  error instanceof NoDataDirectory ? 'failed' : 'refused';

function progressText({ doneBytes, totalBytes }: CopyProgress): string {
  return `${formatBytes(doneBytes)}${totalBytes === null ? '' : ` of ${formatBytes(totalBytes)}`}`;
}
