/** Measures failovers and switchovers of one cluster with workers, and checks each for lost rows. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TestCluster, TestNode } from '../../src/testbed/cluster.js';
import { type Fault, failOver } from '../../src/testbed/failover.js';
import { until } from '../../src/testbed/until.js';
import { auditWrites, type Writer } from '../../src/testbed/writer.js';
import type { Figure } from './figure.js';
import { underPgbench } from './pgbench.js';
import { untilReplicasStream } from './replicas.js';
import { keepaliveMsOf, type Layout, type Site } from './site.js';
import { warmUp, writingMs } from './warm-up.js';

/**
 * The least time between two faults. A restarted server votes only once it has run for lease_ttl, and every worker
 * tries all its logins some seconds after a change of master.
 */
const restMs = (nodes: number): number => 2500 + 1500 * nodes;

export class WithPgkeeper {
  readonly #site: Site;
  readonly #cluster: TestCluster;
  readonly #keepaliveMs: number;
  readonly #minRestMs: number;
  /** Of the crashes: ms from the kill to each step. */
  readonly #steps = new Map<string, number[]>();
  #settledAt = performance.now();
  #lastFaultAt = 0;
  #lostRows = 0;
  #announcedWins = 0;

  constructor(site: Site, cluster: TestCluster, layout: Layout = {}, minRestMs = 0) {
    this.#minRestMs = minRestMs;
    this.#keepaliveMs = keepaliveMsOf(layout);
    this.#site = site;
    this.#cluster = cluster;
  }

  /** On the wall clock. */
  get lastFaultAt(): number {
    return this.#lastFaultAt;
  }

  /** Acknowledged rows that a new master lacked, in all runs. */
  get lostRows(): number {
    return this.#lostRows;
  }

  /** How many crashes made the announced next master the master. */
  get announcedWins(): number {
    return this.#announcedWins;
  }

  crashSteps(): readonly Figure[] {
    return [...this.#steps].map(([what, values]) => ({ name: `crash: ${what}`, unit: 'ms', values }));
  }

  /** From the kill to the first acknowledged write. */
  async crash(isBusy = false): Promise<number> {
    const master = await this.#restedMaster();
    const run = () => this.#failOver(master, 'kill');
    return isBusy ? underPgbench(master.server, run) : run();
  }

  /** Like `crash`, but only the postmaster is killed. */
  async killPostmaster(): Promise<number> {
    return this.#failOver(await this.#restedMaster(), 'kill-postmaster');
  }

  /** From SIGSTOP for the server and its worker, at a random moment between two polls, to the first acknowledged write, minus T. */
  async freeze(): Promise<number> {
    return (await this.#failOver(await this.#restedMaster(), 'freeze')) - 3 * this.#keepaliveMs;
  }

  /** Like `freeze`, but only the postmaster is stopped. */
  async stopPostmaster(): Promise<number> {
    const old = await this.#restedMaster();
    const writer = await warmUp(this.#site, this.#cluster, old.server);
    await delay(Math.random() * this.#keepaliveMs);
    const at = performance.now();
    old.server.signalPostmaster('SIGSTOP');
    const first = await until('another server acknowledges a write', () => writer.firstSince(at, old.name));
    await this.#settle(writer, this.#cluster.node(first.server));
    return first.at - at - 3 * this.#keepaliveMs;
  }

  /** From the old master's last acknowledged write to the new master's first. */
  async switchover(): Promise<number> {
    const old = await this.#restedMaster();
    const writer = await warmUp(this.#site, this.#cluster, old.server);
    const at = performance.now();
    await old.server.query('select pgkeeper.switchover()');
    const first = await until('another server acknowledges a write', () => writer.firstSince(at, old.name));
    const last = writer.acknowledged.findLast(({ server }) => server === old.name);
    await this.#settle(writer, this.#cluster.node(first.server));
    return first.at - (last?.at ?? at);
  }

  async #failOver(master: TestNode, fault: Fault): Promise<number> {
    const writer = await warmUp(this.#site, this.#cluster, master.server);
    const [announced] = await master.server.poll<{ name: string }>(
      'select name from pgkeeper.node_info where is_nextmaster',
    );
    // T counts from the last answered poll. After a fixed wait, every run would hit the same point between two polls.
    if (fault === 'freeze') await delay(Math.random() * this.#keepaliveMs);
    const { newMaster, faultAt, outageMs, steps } = await failOver(this.#cluster, writer, fault, 60_000);
    this.#lastFaultAt = faultAt;
    if (fault === 'freeze') {
      master.worker.thaw();
      master.server.thaw();
    } else {
      if (announced?.name === newMaster.name) this.#announcedWins += 1;
      for (const { what, atMs } of steps) this.#steps.set(what, [...(this.#steps.get(what) ?? []), atMs]);
    }
    await this.#settle(writer, newMaster);
    return outageMs;
  }

  async #restedMaster(): Promise<TestNode> {
    await delay(
      Math.max(
        0,
        this.#settledAt +
          Math.max(restMs(this.#cluster.nodes.length), 3 * this.#keepaliveMs, this.#minRestMs) -
          writingMs -
          performance.now(),
      ),
    );
    return until('there is a master', () => this.#cluster.master());
  }

  async #settle(writer: Writer, master: TestNode): Promise<void> {
    await this.#cluster.untilSettled(master.name);
    await untilReplicasStream(master);
    this.#settledAt = performance.now();
    await writer.stop();
    this.#lostRows += (await auditWrites([writer], master.server)).lost.length;
  }
}
