/** Shows the progress of an upgrade, and waits for its outcome. The workers go on if this command ends. */

import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { masterProblem, standbyProblem } from '../../cluster/diagnosis/moves/readiness.js';
import { answered, type ClusterPoll, pollWithReplicas, syncOf } from '../../cluster/polls/cluster-poll.js';
import { pauseOf } from '../../core/model/plan.js';
import { withReusedClient } from '../../postgres/client/reused-sessions.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import {
  type PendingStep,
  readUpgrade,
  readUpgradeEvents,
  type UpgradeEvent,
} from '../../postgres/registry/upgrade.js';
import { masterOf, type Upgrade } from '../../process/upgrade-journal.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { formatDuration } from '../../text/duration.js';
import { type MasterState, sendToMaster } from '../host/channel.js';
import { commandSession } from './under-way.js';

export type Ending =
  | { readonly kind: 'aborted'; readonly reason: string; readonly cluster: ClusterPoll }
  | { readonly kind: 'upgraded'; readonly events: readonly UpgradeEvent[]; readonly cluster: ClusterPoll };

/** One look at the cluster. `isBusy`: somebody works, so the wait has no limit. */
type ServerState = Ending | { readonly kind: 'waiting'; readonly text: string; readonly isBusy: boolean };

const pollMs = 250;
/** The master's worker ends the upgrade's pause as soon as it holds its votes. */
const resumeTimeoutMs = 5000;

/** A healthy upgrade has shorter waits, so these are not shown. */
const explainAfterMs = 15_000;

const stepTexts: Readonly<Record<PendingStep, string>> = {
  'prepare-archive': 'preparing the archive',
  'verify-archive': 'waiting for the first archived segment',
  statistics: 'rebuilding the statistics',
};

const copiesSql = `select (100 * backup_streamed / nullif(backup_total, 0))::int as percent from pg_stat_progress_basebackup
  order by percent nulls first limit 1`;

const waiting = (text: string, isBusy: boolean): ServerState => ({ kind: 'waiting', text, isBusy });

/** What the cluster has not regained yet, and the server that lacks it. */
interface Lack {
  readonly node: string | null;
  readonly text: string;
}

const lackOn = (node: string | null, text: string | null): Lack | null =>
  text === null ? null : { node, text };

export class Watch {
  readonly #upgrade: Upgrade;
  readonly #since = performance.now();
  readonly #shown = new Set<string>();
  #wholeSince: number | null = null;

  constructor(upgrade: Upgrade) {
    this.#upgrade = upgrade;
  }

  /** `timeoutMs` limits the time in which nobody works. */
  async untilEnd(timeoutMs: number): Promise<Ending> {
    const interrupted = (): void => {
      printStderr(
        '\nThe workers go on. Run pgkeeper upgrade to see their progress, or pgkeeper upgrade --abort to go back.',
      );
      process.kill(process.pid, 'SIGINT');
    };
    process.once('SIGINT', interrupted);
    return this.#follow(timeoutMs).finally(() => process.off('SIGINT', interrupted));
  }

  async #follow(timeoutMs: number): Promise<Ending> {
    for (let busyAt = performance.now(); ; await delay(pollMs)) {
      const sight = await this.#look();
      if (sight.kind !== 'waiting') return sight;
      if (sight.isBusy) busyAt = performance.now();
      const idleMs = performance.now() - busyAt;
      if (sight.isBusy || idleMs > explainAfterMs)
        this.#show(sight.isBusy ? sight.text : `waiting: ${sight.text}`);
      if (idleMs > timeoutMs)
        throw new CommandFailure(
          exitCodes.timeout,
          `the upgrade has not moved for ${formatDuration(timeoutMs)}: ${sight.text}`,
          [
            'The workers continue by themselves when that is repaired; their logs say more. Run this command again to wait for them.',
            `If ${this.#upgrade.master} is lost before its new server has started, run pgkeeper upgrade --abort on each other host.`,
          ],
        );
    }
  }

  #show(text: string): void {
    if (this.#shown.has(text) || text === '') return;
    this.#shown.add(text);
    printStderr(`${((performance.now() - this.#since) / 1000).toFixed(1).padStart(6)} s  ${text}`);
  }

  async #look(): Promise<ServerState> {
    const { key, master, members } = this.#upgrade;
    const nodes = members.filter(({ isReplica }) => !isReplica);
    const sights = await Promise.all(
      nodes.map(({ conninfo }) =>
        withReusedClient(conninfo, commandSession, (client) => this.#ofServer(client, conninfo)).catch(
          (error: unknown) => {
            if (error instanceof CommandFailure && error.failureCode === 'archive-fails') throw error;
            return null;
          },
        ),
      ),
    );
    const sight = sights.find((one) => one !== null);
    if (sight !== undefined) return sight;
    // A server would log each attempt to reach the worker, so this comes second.
    const state = await sendToMaster({ conninfo: masterOf(this.#upgrade).conninfo, key }, {});
    return state === null
      ? waiting(`neither a master nor the worker of ${master} answers`, false)
      : this.#ofMastersWorker(state);
  }

  #ofMastersWorker({ step, hasFailed, prepared }: MasterState): ServerState {
    for (const [name, why] of Object.entries(prepared))
      this.#show(why === null ? `${name} has linked its files` : `${name} will be copied: ${why}`);
    return waiting(`${this.#upgrade.master}: ${step}`, hasFailed !== true);
  }

  /** Null on a standby. */
  async #ofServer(client: pg.Client, conninfo: string): Promise<ServerState | null> {
    if ((await queryRows(client, 'select where pg_is_in_recovery()')).length > 0) return null;
    const { id, master, toMajor, fromMajor } = this.#upgrade;
    const row = await readUpgrade(client);
    const events = await readUpgradeEvents(client, id);
    const isUpgraded = events.some(({ code }) => code === 'upgraded');
    const aborted = events.find(({ code }) => code === 'upgrade-aborted');
    const cluster = await pollWithReplicas({ client, conninfo });
    if (cluster === null) return null;
    const isReplaced = cluster.registry.master !== master;
    if (!isUpgraded && aborted === undefined && !isReplaced)
      return waiting(`${master} runs PostgreSQL ${fromMajor}`, false);
    this.#show(`${cluster.registry.master} runs PostgreSQL ${isUpgraded ? toMajor : `${fromMajor} again`}`);
    if (isUpgraded && syncOf(cluster.registry) === 'degraded')
      this.#show(
        'until a standby is back, commits are on one server only; with sync_mode = strict they wait',
      );
    const lack = this.#lackOf(cluster, isUpgraded);
    if (!isUpgraded) {
      const reason = String(aborted?.details['reason'] ?? `${cluster.registry.master} has become master`);
      return lack === null || isReplaced ? { kind: 'aborted', reason, cluster } : waiting(lack.text, false);
    }
    const failures = events.filter(({ code }) => code === 'upgrade-step-failed');
    for (const { sentence } of failures) this.#show(sentence);
    const [copy] = await queryRows<{ percent: number | null }>(client, copiesSql);
    if (copy !== undefined)
      return waiting(`copying the master: ${10 * Math.floor((copy.percent ?? 0) / 10)} %`, true);
    const failure = failures.findLast(({ details }) => details['node'] === lack?.node);
    if (lack !== null) return waiting(failure?.sentence ?? lack.text, false);
    if (row?.id !== id) return { kind: 'upgraded', events, cluster };
    if (row.problem !== null)
      throw new CommandFailure(
        exitCodes.failed,
        `the cluster runs PostgreSQL ${toMajor}, but ${row.problem}`,
        archiveHints,
        'archive-fails',
      );
    const [step] = row.pending ?? [];
    return waiting(step === undefined ? '' : stepTexts[step], step !== 'verify-archive');
  }

  #lackOf(cluster: ClusterPoll, isUpgraded: boolean): Lack | null {
    const { registry } = cluster;
    const master = registry.master ?? '';
    const problemOf = (name: string, kind: string): string | null =>
      (kind === 'node' && name !== master ? standbyProblem(cluster, name) : null) ??
      (registry.voters.some((voter) => voter.name === name) ? null : `${name} is not a voter yet`);
    const lack =
      lackOn(master, masterProblem(cluster, master)) ??
      registry.nodes
        .map(({ name, kind }) => lackOn(name, problemOf(name, kind)))
        .find((one) => one !== null) ??
      (isUpgraded &&
      syncOf(registry) === 'degraded' &&
      registry.nodes.filter(({ kind }) => kind === 'node').length > 1
        ? lackOn(null, 'synchronous replication is degraded')
        : null);
    if (lack !== null) return lack;
    const { absent = [] } = this.#upgrade.plan;
    const late = cluster.replicas?.find(
      (one) =>
        !absent.includes(one.voter.name) &&
        answered(one)?.observation.systemIdentifier !== registry.systemIdentifier,
    );
    if (late !== undefined) return lackOn(late.voter.name, `the replica ${late.voter.name} is not back yet`);
    this.#wholeSince ??= performance.now();
    return pauseOf(registry) !== null && performance.now() < this.#wholeSince + resumeTimeoutMs
      ? lackOn(null, 'the cluster is paused')
      : null;
  }
}

const archiveHints = [
  'WAL stays on the master meanwhile. Repair the archive and run this command again, if need be with another --archive-command or --keep-archive.',
];
