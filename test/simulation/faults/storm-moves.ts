/** What a storm does when it strikes. Each storm has a taste of its own: it leaves half of the moves out, and so makes the others often. */
import type { Cluster } from '../model/cluster.js';
import type { Host } from '../model/host.js';
import type { Random } from '../model/random.js';
import type { Server } from '../model/server.js';
import { endSessionsOf, resetStream, StalledStream, writeOnce } from '../scenarios/streams.js';

type Move = (host: Host) => void;

export class Moves {
  readonly #cluster: Cluster;
  readonly #random: Random;
  readonly #servers: readonly Server[];
  readonly #liked: readonly (readonly [string, Move])[];
  #stalled: StalledStream[] = [];

  constructor(cluster: Cluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
    this.#servers = [...cluster.hosts.map(({ server }) => server), ...cluster.witnesses];
    const split = ['split off', (host: Host) => this.#split(host)] as const;
    this.#liked = [split, split, ...Object.entries(this.#others()).filter(() => random.chance(0.5))];
  }

  #others(): Record<string, Move> {
    const random = this.#random;
    return {
      'cut one from': ({ server }) => this.#part(server, random.pick(this.#servers), random.chance(0.5)),
      'join one to': ({ server }) => this.#join(server, random.pick(this.#servers)),
      'join some to': ({ server }) => {
        for (const other of this.#servers) if (random.chance(0.6)) this.#join(server, other);
      },
      'power off': (host) => host.powerOff(),
      'power off, and one more beside': (host) => {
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
      'slow or quicken the replay of': ({ server }) => {
        server.replayDelayMs = random.pick([0, 0, 300, 2000]);
      },
    };
  }

  /** Some of what was done before is undone; then one move or more, as a rule against whoever has just decided, or takes writes. */
  make(actor: Host | null): void {
    const random = this.#random;
    const { hosts, world } = this.#cluster;
    for (const host of hosts) this.#revive(host);
    if (random.chance(0.5)) this.letStreamsGo();
    for (let left = random.pick([1, 1, 2, 3]); left > 0; left--) {
      const leading = actor === null || random.chance(0.3) ? this.#cluster.writable : [actor];
      const host = random.pick(leading.length > 0 && random.chance(0.7) ? leading : hosts);
      const [name, move] = random.pick(this.#liked);
      world.say('storm', `${name} ${host.name}`);
      move(host);
    }
    // Commits that wait, and tails of every length.
    for (const { server } of this.#cluster.writable)
      for (let left = random.pick([1, 1, 5, 80]); left > 0; left--) writeOnce(server);
  }

  letStreamsGo(): void {
    for (const stream of this.#stalled) stream.end();
    this.#stalled = [];
  }

  /** Server and worker come back apart: either may be without the other for long. */
  #revive(host: Host): void {
    const random = this.#random;
    if (random.chance(0.6)) host.resumeWorker();
    if (!host.powered && random.chance(0.6)) {
      host.powerOn();
      if (random.chance(0.7)) host.server.start();
    }
    if (random.chance(0.6)) host.startWorker();
  }

  /** Two sides in the place of all cuts before, with a majority on the other one. */
  #split({ server }: Host): void {
    const random = this.#random;
    const few = new Set([server]);
    for (let i = 1; i < Math.floor((this.#servers.length - 1) / 2); i++) few.add(random.pick(this.#servers));
    const isUnnoticed = random.chance(0.6);
    this.#cluster.world.say('storm', `apart: ${[...few].map(({ name }) => name).join(' ')}`);
    for (const a of this.#servers)
      for (const b of this.#servers) {
        if (few.has(a) === few.has(b)) this.#join(a, b);
        else if (few.has(a)) this.#part(a, b, isUnnoticed);
      }
  }

  /** Unnoticed: for `other` it is dead at once, and its vote there is free, while it hears nothing and takes `other` for slow. */
  #part(one: Server, other: Server, isUnnoticed: boolean): void {
    if (one === other) return;
    const { network } = this.#cluster;
    network.setPath(one.machine, other.machine, 'drop');
    network.setPath(other.machine, one.machine, isUnnoticed ? 'reject' : 'drop');
    if (!isUnnoticed) return;
    endSessionsOf(one.name, other);
    if (other.recovery.receiver?.host === one.name) resetStream(other);
    this.#cluster.hosts.find(({ server }) => server === other)?.hint();
  }

  #join(one: Server, other: Server): void {
    this.#cluster.network.setPath(one.machine, other.machine, 'up');
    this.#cluster.network.setPath(other.machine, one.machine, 'up');
  }
}
