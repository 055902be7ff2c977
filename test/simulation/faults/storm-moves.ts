/** The moves of a storm. Each storm uses a random half of them, so that it makes those often. */
import type { Cluster } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import type { Random } from '../model/random.js';
import type { Server } from '../model/server.js';
import { endSessionsOf, resetStream, StalledStream, writeOnce } from '../scenarios/steps/streams.js';

type Move = (host: Host) => void;

export class Moves {
  readonly #cluster: Cluster;
  readonly #random: Random;
  readonly #servers: readonly Server[];
  readonly #chosen: readonly (readonly [string, Move])[];
  #stalled: StalledStream[] = [];

  constructor(cluster: Cluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
    this.#servers = [...cluster.hosts.map(({ server }) => server), ...cluster.witnesses];
    const split = ['split off', (host: Host) => this.#split(host)] as const;
    this.#chosen = [split, split, ...Object.entries(this.#others()).filter(() => random.chance(0.5))];
  }

  #others(): Record<string, Move> {
    const random = this.#random;
    return {
      'cut one link of': ({ server }) => this.#cut(server, random.pick(this.#servers), random.chance(0.5)),
      'restore one link of': ({ server }) => this.#reconnect(server, random.pick(this.#servers)),
      'restore some links of': ({ server }) => {
        for (const other of this.#servers) if (random.chance(0.6)) this.#reconnect(server, other);
      },
      'power off': (host) => host.powerOff(),
      'power off a random host and': (host) => {
        host.powerOff();
        random.pick(this.#cluster.hosts).powerOff();
      },
      crash: ({ server }) => server.crash('storm'),
      'kill the worker of': (host) => host.killWorker(),
      'stall the worker of': (host) => host.stallWorker(),
      'restart the worker of': (host) => {
        host.killWorker();
        host.startWorker();
      },
      'stall streams from': ({ server }) => {
        for (const { receiver } of server.senders)
          if (receiver.standby.recovery.receiver === receiver && random.chance(0.7))
            this.#stalled.push(new StalledStream(receiver.standby));
      },
      'change the replay speed of': ({ server }) => {
        server.replayDelayMs = random.pick([0, 0, 300, 2000]);
      },
    };
  }

  /**
   * Undoes some earlier moves, then makes one to three new ones. They usually hit the host that has just made
   * a decision, or a host that accepts writes.
   */
  make(actor: Host | null): void {
    const random = this.#random;
    const { hosts, world } = this.#cluster;
    for (const host of hosts) this.#revive(host);
    if (random.chance(0.5)) this.releaseStreams();
    for (let left = random.pick([1, 1, 2, 3]); left > 0; left--) {
      const leading = actor === null || random.chance(0.3) ? this.#cluster.writable : [actor];
      const host = random.pick(leading.length > 0 && random.chance(0.7) ? leading : hosts);
      const [name, move] = random.pick(this.#chosen);
      world.say('storm', `${name} ${host.name}`);
      move(host);
    }
    // Create waiting commits, and unreplicated WAL of various lengths.
    for (const { server } of this.#cluster.writable)
      for (let left = random.pick([1, 1, 5, 80]); left > 0; left--) writeOnce(server);
  }

  releaseStreams(): void {
    for (const stream of this.#stalled) stream.end();
    this.#stalled = [];
  }

  /** The server and the worker come back separately, so either may run alone for a long time. */
  #revive(host: Host): void {
    const random = this.#random;
    if (random.chance(0.6)) host.resumeWorker();
    if (!host.powered && random.chance(0.6)) {
      host.powerOn();
      if (random.chance(0.7)) host.server.start();
    }
    if (random.chance(0.6)) host.startWorker();
  }

  /** Replaces all earlier cuts by a partition that puts this host into the minority. */
  #split({ server }: Host): void {
    const random = this.#random;
    const minority = new Set([server]);
    for (let i = 1; i < Math.floor((this.#servers.length - 1) / 2); i++)
      minority.add(random.pick(this.#servers));
    const isUnnoticed = random.chance(0.6);
    this.#cluster.world.say('storm', `minority: ${[...minority].map(({ name }) => name).join(' ')}`);
    for (const a of this.#servers)
      for (const b of this.#servers) {
        if (minority.has(a) === minority.has(b)) this.#reconnect(a, b);
        else if (minority.has(a)) this.#cut(a, b, isUnnoticed);
      }
  }

  /**
   * Cuts two servers apart. If `isUnnoticed`, `other` sees `one` as dead at once and frees its vote, while
   * `one` gets no reset and takes `other` for slow.
   */
  #cut(one: Server, other: Server, isUnnoticed: boolean): void {
    if (one === other) return;
    const { network } = this.#cluster;
    network.setPath(one.machine, other.machine, 'drop');
    network.setPath(other.machine, one.machine, isUnnoticed ? 'reject' : 'drop');
    if (!isUnnoticed) return;
    endSessionsOf(one.name, other);
    if (other.recovery.receiver?.host === one.name) resetStream(other);
    this.#cluster.hosts.find(({ server }) => server === other)?.hint();
  }

  #reconnect(one: Server, other: Server): void {
    this.#cluster.network.setPath(one.machine, other.machine, 'up');
    this.#cluster.network.setPath(other.machine, one.machine, 'up');
  }
}
