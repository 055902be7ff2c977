/**
 * Gives test hosts names, which `ip netns exec` shows to their programs. Each host first asks a name server in this
 * process, which knows no name, and then its hosts file. A silent name server therefore delays each lookup by 5 s.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import type { Hosts } from './hosts.js';

export const hostNameOf = (node: string): string => `${node}.pgkeeper.test`;

export class HostNames {
  isSilent = false;
  readonly #hosts: Hosts;
  readonly #socket = createSocket('udp4').unref();

  constructor(hosts: Hosts) {
    this.#hosts = hosts;
  }

  get #folders(): readonly string[] {
    return this.#hosts.names.map((name) => `/etc/netns/${this.#hosts.placeOf(name).namespace}`);
  }

  async create(): Promise<void> {
    const bridge = this.#hosts.placeOf('n1').host.replace(/\d+$/, '254');
    this.#socket.on('message', (query, { port, address }) => {
      // The flags of an answer with NXDOMAIN.
      query.writeUInt16BE(0x8183, 2);
      if (!this.isSilent) this.#socket.send(query, port, address);
    });
    await once(this.#socket.bind(53, bridge), 'listening');
    for (const folder of this.#folders) {
      mkdirSync(folder, { recursive: true });
      writeFileSync(
        `${folder}/resolv.conf`,
        `nameserver ${bridge}\nsearch .\noptions timeout:5 attempts:1\n`,
      );
      writeFileSync(`${folder}/nsswitch.conf`, 'passwd: files\ngroup: files\nhosts: dns files\n');
    }
    this.list(this.#hosts.names);
  }

  /** Only these hosts have a name from now on. */
  list(names: readonly string[]): void {
    const lines = names.map((name) => `${this.#hosts.placeOf(name).host} ${hostNameOf(name)}\n`);
    for (const folder of this.#folders)
      writeFileSync(`${folder}/hosts`, `127.0.0.1 localhost\n${lines.join('')}`);
  }

  remove(): void {
    for (const folder of this.#folders) rmSync(folder, { recursive: true, force: true });
  }
}
