/** Carries out one step of a restart, and waits until the cluster has recovered from it. */

import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { pauseOf } from '../../../core/model/plan.js';
import { queryWithTimeout } from '../../../postgres/client/connect.js';
import { sendRequest } from '../../../postgres/reports/restart-request.js';
import { CommandFailure, exitCodes } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import { formatDuration } from '../../../text/duration.js';
import { sqlFailure } from '../../connection/sql-failure.js';
import { isOnlyNode, leaseTtlOf, observationOf, recoveryProblem } from '../../diagnosis/moves/readiness.js';
import { predictSwitchover } from '../../diagnosis/moves/switchover.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { type Nodes, newToken } from '../node-sessions.js';
import { readConfiguration } from '../pending-configuration.js';
import { switchoverQuery, untilFinished, withoutRepeatedReasons } from '../switchover-request.js';
import { WarmingLines } from '../warming-lines.js';
import { watchLocalLog } from './local-log.js';
import type { Step } from './order.js';
import { overflowProblem } from './overflow.js';
import type { Plan } from './plan.js';
import { stepProblem } from './step-problem.js';

const pollMs = 300;
/** A wait is explained once it has had the same cause for this long. */
const explainAfterMs = 3000;
/** How long a step waits for a problem that arose since the planning, such as lag, to go away. */
const readyWithinMs = 30_000;

export class StepRun {
  readonly #nodes: Nodes;
  readonly #acceptDataLoss: boolean;
  readonly #master: string;
  readonly #step: Step;
  readonly #timeoutMs: number;
  readonly #until: number;
  readonly #token = newToken();
  #loggedErrors = (): string => '';

  constructor({ nodes, acceptDataLoss }: Plan, master: string, step: Step, timeoutMs: number) {
    this.#acceptDataLoss = acceptDataLoss;
    this.#nodes = nodes;
    this.#master = master;
    this.#step = step;
    this.#timeoutMs = timeoutMs;
    this.#until = performance.now() + timeoutMs;
  }

  get #leftMs(): number {
    return Math.max(1, this.#until - performance.now());
  }

  /** `afterMaster`: the master was restarted in place before this step. Returns the master's name. */
  async run(afterMaster: boolean): Promise<string> {
    const step = this.#step;
    await this.#nodes.lock(this.#master);
    if (afterMaster) await this.#untilReplayed();
    if (step.action === 'restart-standby') await this.#untilNoOverflow();
    if (step.action !== 'switchover') await this.#checkpoint();
    const before = await this.#waitFor((cluster) => this.#problem(cluster), readyWithinMs);
    const pauses =
      isOnlyNode(before, step.node) && pauseOf(before.registry) === null && (await this.#canPause());
    if (pauses) await this.#pause(before);
    if (isOnlyNode(before, step.node))
      this.#loggedErrors = await watchLocalLog(this.#nodes.conninfoOf(step.node)).catch(
        () => this.#loggedErrors,
      );
    if (step.action === 'switchover') await this.#switchOver(step.target);
    else await this.#restart(before);
    const master = step.action === 'switchover' ? step.target : this.#master;
    await this.#waitFor((cluster) => recoveryProblem(before, cluster, master));
    if (pauses) await this.#resume();
    return master;
  }

  async #canPause(): Promise<boolean> {
    return !(await this.#nodes.on(this.#master, readConfiguration)).lacksPlpgsql;
  }

  /** The only node loses its lease as soon as it stops. Without a pause, its worker would then kill it. */
  async #pause(cluster: ClusterPoll): Promise<void> {
    printStderr('  pausing the cluster; if this command ends early, run: pgkeeper resume');
    await this.#askMaster('select pgkeeper.pause()');
    // The worker relies on a pause only after it has polled its server again, which it does within lease_ttl.
    await delay(Math.min(leaseTtlOf(cluster), this.#leftMs));
  }

  async #resume(): Promise<void> {
    await this.#askMaster('select pgkeeper.resume()');
    await this.#waitFor(({ registry }) =>
      pauseOf(registry) === null ? null : 'the pause has not ended yet',
    );
    printStderr('  the pause has ended');
  }

  #askMaster(sql: string, values: readonly unknown[] = []): Promise<pg.QueryResult> {
    return this.#nodes.on(this.#master, (client) =>
      queryWithTimeout(client, sql, values, this.#leftMs).catch((error: unknown) => {
        throw sqlFailure(error);
      }),
    );
  }

  #problem(cluster: ClusterPoll): string | null {
    const step = this.#step;
    const checks = step.action === 'switchover' ? predictSwitchover(cluster, step.target).checks : [];
    return stepProblem(cluster, this.#master, step) ?? checks.find(({ ok }) => !ok)?.text ?? null;
  }

  /** The standby would accept no session before that, and so could not vote. */
  async #untilNoOverflow(): Promise<void> {
    await this.#waitFor((cluster) => overflowProblem(this.#nodes, cluster));
  }

  /** A standby can start with lowered limits only after it has replayed the master's change of them. */
  async #untilReplayed(): Promise<void> {
    const { node } = this.#step;
    let goal: bigint | undefined;
    await this.#waitFor((cluster) => {
      goal ??= observationOf(cluster, this.#master)?.received;
      const replayed = observationOf(cluster, node)?.replayed;
      const isThere = goal !== undefined && replayed !== undefined && replayed >= goal;
      return isThere ? null : `${node} has not replayed the restart of ${this.#master} yet`;
    });
  }

  /** Shortens the shutdown. A master that is down for longer than T is replaced. */
  #checkpoint(): Promise<void> {
    return this.#nodes.on(this.#step.node, async (client) => {
      await queryWithTimeout(client, 'set statement_timeout = 0', [], this.#leftMs);
      await queryWithTimeout(client, 'checkpoint', [], this.#leftMs).catch((error: unknown) => {
        throw sqlFailure(error);
      });
    });
  }

  #restart(before: ClusterPoll): Promise<void> {
    const { node, action } = this.#step;
    const startedAt = observationOf(before, node)?.startedAt;
    return this.#nodes.on(node, async (client) => {
      await sendRequest(client, {
        kind: action === 'restart-master' ? 'master' : 'standby',
        token: this.#token,
      });
      const isOldRun = (cluster: ClusterPoll) => observationOf(cluster, node)?.startedAt === startedAt;
      // The wait is short, because the checks before the request get stale.
      const notStopped = `the worker of ${node} has not stopped its server`;
      await this.#waitFor((cluster) => (isOldRun(cluster) ? notStopped : null), readyWithinMs);
      await this.#waitFor((cluster) =>
        observationOf(cluster, node) === null || isOldRun(cluster) ? `${node} does not answer yet` : null,
      );
    });
  }

  async #switchOver(target: string): Promise<void> {
    const consent = { acceptDataLoss: this.#acceptDataLoss };
    const { rows } = await this.#askMaster(...switchoverQuery(target, this.#leftMs, consent));
    const { id } = rows[0] as { readonly id: number };
    const warming = new WarmingLines((line) => printStderr(`  ${line}`));
    const request = await untilFinished(this.#nodes.conninfos, id, this.#leftMs, () => undefined, warming);
    if (request === null) throw this.#timedOut(`switchover request ${id} is still running`);
    if (request.state !== 'done')
      throw new CommandFailure(
        exitCodes.failed,
        `switchover ${request.state}: ${withoutRepeatedReasons(request.reason)}`,
      );
    printStderr(`  ${target} is master now`);
  }

  /** Polls until `problemOf` returns null. Throws after `timeoutMs`, or as soon as the step has failed. */
  async #waitFor(
    problemOf: (cluster: ClusterPoll) => string | null | Promise<string | null>,
    timeoutMs = Infinity,
  ): Promise<ClusterPoll> {
    const started = performance.now();
    let last = { problem: '', since: started, isLogged: false };
    for (; ; await delay(pollMs)) {
      const { cluster, answer } = await this.#nodes.poll({ node: this.#step.node, token: this.#token });
      if (answer !== null)
        throw new CommandFailure(
          exitCodes.failed,
          `the restart of ${this.#step.node} failed: ${answer.detail}`,
        );
      if (cluster !== null) this.#failOnOtherMaster(cluster);
      const problem = cluster === null ? this.#silence() : await problemOf(cluster);
      if (problem === null) return cluster as ClusterPoll;
      const now = performance.now();
      if (now > this.#until) throw this.#timedOut(problem);
      if (cluster !== null && now - started > timeoutMs) throw new CommandFailure(exitCodes.failed, problem);
      if (problem !== last.problem) last = { problem, since: now, isLogged: false };
      if (last.isLogged || now - last.since < explainAfterMs) continue;
      last.isLogged = true;
      printStderr(`  waiting: ${problem}`);
    }
  }

  #silence(): string {
    const errors = this.#loggedErrors();
    return errors === '' ? 'no node answers' : `${this.#step.node} is down, and has logged: ${errors}`;
  }

  /** The rest of the plan does not fit another master. */
  #failOnOtherMaster({ registry: { master } }: ClusterPoll): void {
    const step = this.#step;
    if (master === this.#master || (step.action === 'switchover' && master === step.target)) return;
    throw new CommandFailure(exitCodes.failed, `${master} has become master during the restart`);
  }

  #timedOut(problem: string): CommandFailure {
    return new CommandFailure(
      exitCodes.timeout,
      `timed out after ${formatDuration(this.#timeoutMs)}: ${problem}`,
    );
  }
}
