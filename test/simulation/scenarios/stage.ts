/**
 * The simulated cluster as a scenario sees it: steps (cut, crash, stall, write, until ...) and expectations.
 * Time advances only inside `run` and `until`. A checker's report ends the scenario at once. Only latencies
 * and other small delays are random.
 */
import type { ReasonCode } from '../../../src/core/model/reasons.js';
import type { Registry } from '../../../src/core/model/types.js';
import { healAll } from '../faults/faults.js';
import { boot } from '../faults/process-faults.js';
import type { Cluster } from '../model/cluster.js';
import type { Host, WorkerClass } from '../model/host.js';
import type { Machine, Path } from '../model/network.js';
import type { Server } from '../model/server.js';
import { holds } from '../model/wal.js';
import { evaluateEnd, problemOf } from '../runs/run.js';
import { type Decision, Decisions } from './decisions.js';
import { clusterOf, type Setting } from './setting.js';
import { type Commit, endSessionsOf, resetStream, StalledStream, writeOnce } from './steps/streams.js';

/** An expectation was not met, or a checker reported a violation. */
export class ScenarioFailure extends Error {}

/** A step timed out. On this seed another node may have acted sooner than the script expects. */
export class StepTimedOut extends ScenarioFailure {}

/** What ends a scenario: any unmet expectation, or only a checker's report. */
export type Judges = 'all' | 'checkers';

/** The default timeout of a step. It is well above the startup grace period and T. */
const stepTimeoutMs = 90_000;

export class Stage {
  readonly cluster: Cluster;
  readonly #judges: Judges;
  readonly #decisions: Decisions;
  #missed: ScenarioFailure | null = null;
  #stalls: StalledStream[] = [];

  constructor(
    setting: Setting,
    seed: number,
    workerClass: WorkerClass,
    recording: boolean,
    judges: Judges = 'all',
  ) {
    this.#judges = judges;
    this.cluster = clusterOf(setting, seed, workerClass, recording);
    this.#decisions = new Decisions(this.cluster, (action) => this.#guarded(action));
  }

  /** Starts the cluster, and waits until n1 is master and sync is as configured. No client writes. */
  begin(): void {
    this.cluster.start();
    this.cluster.stopWriters();
    this.until('the cluster is whole', () => problemOf(this.cluster) === null);
    this.run(2 * this.cluster.topology.settings.leaseTtlMs);
    this.untilMaster('n1');
    this.forgetDecisions();
  }

  /**
   * Heals all faults. Writes must resume soon, and the cluster must recover fully and stay that way (L1, L2).
   */
  finish(): void {
    healAll(this.cluster);
    this.#decisions.forgetTriggers();
    for (const { name } of this.cluster.hosts) this.letStreamGo(name);
    this.writeAll();
    evaluateEnd(this.cluster);
    this.#judge();
  }

  say(what: string): void {
    this.cluster.world.say('schedule', what);
  }

  // ---- hosts and servers ----

  get now(): number {
    return this.cluster.world.now;
  }

  host(name: string): Host {
    const host = this.cluster.hosts.find((candidate) => candidate.name === name);
    if (host === undefined) throw new Error(`no node ${name}`);
    return host;
  }

  server(name: string): Server {
    const server = this.cluster.serverNamed(name);
    if (server === undefined) throw new Error(`no server ${name}`);
    return server;
  }

  #machine(name: string): Machine {
    return this.server(name).machine;
  }

  get #everybody(): readonly string[] {
    return [...this.cluster.hosts, ...this.cluster.witnesses].map(({ name }) => name);
  }

  // ---- time ----

  run(ms: number): void {
    this.cluster.world.runUntil(this.now + ms);
    this.#judge();
  }

  #judge(): void {
    if (this.#missed !== null) throw this.#missed;
    const [violation] = this.cluster.watcher.violations;
    if (violation !== undefined) throw new ScenarioFailure(`${violation.rule}: ${violation.what}`);
  }

  until(what: string, holdsNow: () => boolean, withinMs = stepTimeoutMs): void {
    const until = this.now + withinMs;
    while (!holdsNow()) {
      if (this.now >= until) throw new StepTimedOut(`not in ${withinMs} ms: ${what}`);
      this.run(1);
    }
  }

  /** Expects the condition to stay false for `forMs`. */
  never(what: string, forMs: number, holdsNow: () => boolean): void {
    for (const until = this.now + forMs; this.now < until; this.run(1))
      if (holdsNow()) return this.#miss(`should not be: ${what}`);
  }

  expect(what: string, holdsNow: boolean): void {
    if (!holdsNow) this.#miss(`expected: ${what}`);
  }

  /**
   * Reports an unmet expectation. If only the checkers judge, the scenario goes on to show the consequences.
   */
  #miss(what: string): void {
    if (this.#judges === 'all') throw new ScenarioFailure(what);
    this.say(what);
  }

  // ---- decisions ----

  /** Defers a failure in a trigger, so that it is not thrown inside the turn of a worker. */
  #guarded(action: () => void): void {
    try {
      action();
    } catch (error) {
      if (!(error instanceof ScenarioFailure)) throw error;
      this.#missed ??= error;
    }
  }

  /** Runs `action` at the host's next decision with that code, before any effect of the decision is sent. */
  at(host: string, code: ReasonCode, action: () => void): void {
    this.#decisions.trigger(host, code, action);
  }

  /** Clears the record of decisions. */
  forgetDecisions(): void {
    this.#decisions.forget();
  }

  decisions(code: ReasonCode, host?: string): readonly Decision[] {
    return this.#decisions.of(code, host);
  }

  untilDecision(host: string, code: ReasonCode, withinMs = stepTimeoutMs): Decision {
    const before = this.decisions(code, host).length;
    this.until(`${host} decides ${code}`, () => this.decisions(code, host).length > before, withinMs);
    return this.decisions(code, host).at(-1) as Decision;
  }

  /** Like `untilDecision`, but also accepts a decision made since the last `forgetDecisions`. */
  untilDecided(host: string, code: ReasonCode, withinMs = stepTimeoutMs): void {
    this.until(`${host} decides ${code}`, () => this.decisions(code, host).length > 0, withinMs);
  }

  expectDecided(code: ReasonCode, host?: string): Decision {
    const [first] = this.decisions(code, host);
    if (first === undefined) throw new ScenarioFailure(`expected: ${host ?? 'somebody'} decided ${code}`);
    return first;
  }

  expectNotDecided(code: ReasonCode, host?: string): void {
    const [first] = this.decisions(code, host);
    if (first !== undefined)
      this.#miss(`should not be: ${first.host} decided ${code} ${JSON.stringify(first.details)}`);
  }

  // ---- masters ----

  isMaster(name: string): boolean {
    const { server, state } = this.host(name);
    return server.writable && /^master:(connected|async)$/.test(state);
  }

  untilMaster(name: string, withinMs = stepTimeoutMs): void {
    this.until(`${name} is master`, () => this.isMaster(name), withinMs);
  }

  untilAnyMaster(among: readonly string[], withinMs = stepTimeoutMs): string {
    this.until(
      `one of ${among.join(', ')} is master`,
      () => among.some((name) => this.isMaster(name)),
      withinMs,
    );
    return among.find((name) => this.isMaster(name)) as string;
  }

  neverMaster(among: readonly string[], forMs: number): void {
    this.never(`one of ${among.join(', ')} becomes master`, forMs, () =>
      among.some((name) => this.isMaster(name)),
    );
  }

  /** Waits until the host reports that its election is blocked on `awaited`. */
  untilBlockedOn(host: string, awaited: string, withinMs = stepTimeoutMs): void {
    const blocked = () =>
      this.decisions('election-blocked', host).some(({ details }) => details['awaited'] === awaited);
    this.until(`${host} is blocked, waiting for ${awaited}`, blocked, withinMs);
  }

  /** The cluster state on that server. */
  row(name: string): Registry {
    const { row } = this.server(name);
    if (row === null) throw new Error(`${name} has no registry`);
    return row;
  }

  // ---- writes ----

  /** Writes one commit through a local client, which no partition affects. */
  write(name: string): Commit {
    const commit = writeOnce(this.server(name));
    this.#judge();
    return commit;
  }

  /** Writes one commit, and waits for its acknowledgement. */
  writeThrough(name: string): Commit {
    const commit = this.write(name);
    this.until(`${name} acknowledges a write`, () => commit.acknowledged, 5000);
    return commit;
  }

  has(name: string, commit: Commit): boolean {
    const { branch, end } = this.server(name);
    return commit.branch !== null && holds(branch, end, commit.branch, commit.lsn);
  }

  expectOn(commit: Commit, names: readonly string[]): void {
    const have = this.cluster.hosts.map(({ name }) => name).filter((name) => this.has(name, commit));
    this.expect(`the commit is on ${names.join(', ')}, not ${have.join(', ')}`, have.join() === names.join());
  }

  /** From now on, a local client of every server writes whenever that server accepts writes. */
  writeAll(): void {
    const { cluster } = this;
    cluster.watchClosely(60_000);
    cluster.startWriters();
  }

  // ---- faults of the network ----

  setPaths(from: readonly string[], to: readonly string[], path: Path): void {
    const { network } = this.cluster;
    for (const a of from)
      for (const b of to) if (a !== b) network.setPath(this.#machine(a), this.#machine(b), path);
  }

  /** Silently drops all packets between the two groups. */
  cut(these: string | readonly string[], those: string | readonly string[]): void {
    const [a, b] = [[these].flat(), [those].flat()];
    this.say(`cut ${a.join(' ')} | ${b.join(' ')}`);
    this.setPaths(a, b, 'drop');
    this.setPaths(b, a, 'drop');
  }

  isolate(name: string): void {
    this.cut(name, this.#everybody);
  }

  /** Heals the paths. Dropped packets are sent again at once, as if their retransmission timers fired now. */
  heal(these: string | readonly string[], those: string | readonly string[] = this.#everybody): void {
    const [a, b] = [[these].flat(), [those].flat()];
    this.say(`heal ${a.join(' ')} | ${b.join(' ')}`);
    const { random } = this.cluster.world;
    const unit = random.unit;
    random.unit = () => 0;
    this.setPaths(a, b, 'up');
    this.setPaths(b, a, 'up');
    random.unit = unit;
  }

  // ---- faults of servers, workers, machines ----

  powerOff(...names: readonly string[]): void {
    for (const name of names) this.host(name).powerOff();
  }

  /** Boots the hosts. Each server starts in the role that its data directory says. */
  boot(...names: readonly string[]): void {
    for (const name of names) boot(this.cluster, this.host(name));
  }

  /**
   * Powers the host on and starts the server as its files say. The worker starts only when the server is up.
   */
  bootServerFirst(name: string): void {
    const host = this.host(name);
    host.powerOn();
    host.server.start();
    this.until(`the server of ${name} is up`, () => host.server.life === 'up');
    host.startWorker();
  }

  /** From now on, WAL that the standby receives waits before it is flushed. */
  stallStream(name: string): void {
    this.say(`the stream to ${name} stalls`);
    this.#stalls.push(new StalledStream(this.server(name)));
  }

  letStreamGo(name: string): void {
    for (const stall of this.#stalls) if (stall.standby === name) stall.end();
    this.#stalls = this.#stalls.filter((stall) => stall.standby !== name);
  }

  /** The voter ends the sessions of that worker. The network decides whether the worker notices. */
  endSessionOn(voter: string, worker: string): void {
    endSessionsOf(worker, this.server(voter));
  }

  /** Resets the connection of the standby's WAL receiver. */
  resetStream(name: string): void {
    resetStream(this.server(name));
  }

  /** Sets synchronous_standby_names in every server's configuration file and reloads, as an operator does. */
  configureStandbyNames(names: string): void {
    this.say(`synchronous_standby_names = '${names}'`);
    for (const { server } of this.cluster.hosts) {
      server.alterSystem({ userNames: names });
      if (server.life === 'up') server.reload();
    }
    for (const host of this.cluster.hosts) host.hint();
  }
}
