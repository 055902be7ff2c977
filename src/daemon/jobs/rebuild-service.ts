/** The worker's part of `pgkeeper rebuild`. It takes the request on the master, has the core make the copy, and reports. */

import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { withSession } from '../../cluster/connection/session.js';
import { hasOtherCopy, rebuildProblem, serverObservation } from '../../cluster/diagnosis/moves/rebuild.js';
import { type ClusterPoll, masterOf, nodeOf, pollWithReplicas } from '../../cluster/polls/cluster-poll.js';
import { followConninfo } from '../../core/detection/following.js';
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { ballotText } from '../../core/history/ballot.js';
import { isOtherHistory } from '../../core/history/ranking.js';
import type { Rebuild } from '../../core/model/events.js';
import type { ReasonRecord } from '../../core/model/reasons.js';
import { replicaAsServer } from '../../core/model/replicas.js';
import {
  canUseRebuilds,
  claimRebuild,
  hasOpenRebuild,
  type RebuildReport,
  reportRebuild,
} from '../../postgres/registry/rebuilds.js';
import type { CopyProgress } from '../../process/copy/fill-options.js';
import { canReplace } from '../../process/copy/replacement.js';
import { findMaster } from '../../process/known-nodes.js';
import type { LocalServer } from '../../process/own-server.js';
import { formatBytes } from '../../text/bytes.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { Worker } from '../../worker/worker.js';
import type { Next } from './scheduler.js';
import type { SharedSession } from './shared-session.js';

const connectMs = 3000;
/** The worker may be in an attempt to start its server, which takes a minute at most. */
const maxWaitMs = 70_000;

export interface RebuildServiceOptions {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly worker: Worker;
  readonly server: LocalServer;
  readonly sessionOnMaster: SharedSession;
  /** Null while the worker knows no cluster state, as when its server has never started. */
  readonly masterConninfo: () => string | null;
  /** primary_conninfo in the local files. */
  readonly followed: () => string;
}

export class RebuildService {
  readonly #options: RebuildServiceOptions;
  #foundMaster: string | null = null;
  #hasTable = false;
  /** Not null from the claim of a request until its outcome is stored. */
  #report: RebuildReport | null = null;
  #isCopying = false;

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
    return this.#report === null ? 'idle' : 'busy';
  }

  onDecision({ code, details }: ReasonRecord): void {
    if (!this.#isCopying || !['rejoined', 'rejoin-failed', 'rejoin-refused'].includes(code)) return;
    this.#isCopying = false;
    this.#report = { state: code === 'rejoined' ? 'done' : 'failed', detail: String(details['detail']) };
  }

  async #exchange(client: pg.Client, master: string): Promise<void> {
    const [{ nodeName }, report] = [this.#options, this.#report];
    if (report !== null) {
      await reportRebuild(client, nodeName, report);
      if (report.state !== 'running') this.#report = null;
      return;
    }
    this.#hasTable ||= await canUseRebuilds(client);
    if (
      !this.#hasTable ||
      !(await hasOpenRebuild(client, nodeName)) ||
      !(await claimRebuild(client, nodeName))
    )
      return;
    this.#report = { state: 'running', detail: 'checking the cluster' };
    this.#begin(master).catch((error: unknown) => {
      this.#report = { state: 'refused', detail: maskedMessageOf(error) };
    });
  }

  async #begin(master: string): Promise<void> {
    const { worker, server, nodeName } = this.#options;
    const rebuild = this.#plan(await this.#verify(master));
    for (const endsAt = performance.now() + maxWaitMs; !worker.mayRebuild(rebuild); await delay(200))
      if (performance.now() > endsAt)
        throw new Error(`its worker is busy, in the state ${worker.view().state}`);
    server.watchNextRejoin({
      beforeStop: async () => {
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
    worker.rebuild(rebuild);
  }

  async #verify(master: string): Promise<ClusterPoll> {
    const cluster = await withSession(master, pollWithReplicas);
    if (cluster === null) throw new Error('no node is registered');
    const problem = rebuildProblem(cluster, this.#options.nodeName);
    if (problem !== null) throw new Error(problem);
    return cluster;
  }

  #plan(cluster: ClusterPoll): Rebuild {
    const { nodeName, dataDirectory, followed } = this.#options;
    const { registry } = cluster;
    const self = nodeOf(cluster, nodeName)?.voter ?? replicaAsServer(registry, nodeName);
    const [master, theirs] = [nodeOf(cluster, registry.master)?.voter, masterOf(cluster)?.observation];
    if (self === undefined || master === undefined || theirs === undefined)
      throw new Error(`${nodeName} is not registered`);
    const ours = serverObservation(cluster, nodeName);
    if (ours === null && !canReplace(dataDirectory))
      throw new Error(
        'its server does not run, and its data cannot be moved aside; to delete them, stop its worker and run there: pgkeeper rejoin --copy --remove-old',
      );
    const hasDiverged = ours?.walReceiver === null && isOtherHistory(ours, theirs);
    return {
      master: master.name,
      epoch: registry.epoch,
      source: replicationConninfo(master),
      mode: ours === null ? 'copy-damaged' : hasDiverged ? 'copy-other-history' : 'copy-asked',
      follow: followConninfo(
        self,
        ours?.primaryConninfo ?? followed(),
        master,
        ballotText(registry.epoch),
        theirs.primaryConninfo,
      ),
      mayEmpty: hasOtherCopy(cluster, nodeName),
    };
  }
}

function progressText({ doneBytes, totalBytes }: CopyProgress): string {
  return `${formatBytes(doneBytes)}${totalBytes === null ? '' : ` of ${formatBytes(totalBytes)}`}`;
}
