/** One host name for several pools. Only programs that `launcher` starts know it, from a hosts file in their own mount namespace. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeTestFolder } from '../../../src/testbed/cluster.js';
import { atExit } from '../at-exit.js';

export const poolName = 'pools.pgkeeper.test';

/** Puts the name in place of the URI's list of pools. */
export const withPoolName = (uri: string): string => uri.replace(/([\d.]+:6432,?)+/, `${poolName}:6432`);

// Without RESOLV_MULTI, glibc may return only the name's first line of the hosts file.
const script = `mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf &&
  RESOLV_MULTI=on exec "$@"`;

export class PoolName {
  readonly #folder = makeTestFolder();
  readonly launcher = ['unshare', '--mount', '--propagation', 'private', 'sh', '-c', script, this.#folder];

  constructor() {
    atExit(() => this.remove());
    writeFileSync(join(this.#folder, 'nsswitch.conf'), 'passwd: files\ngroup: files\nhosts: files\n');
  }

  /** The name has these addresses from now on, in this order, also for programs that already run. */
  setAddresses(addresses: readonly string[]): void {
    const lines = addresses.map((address) => `${address} ${poolName}\n`);
    writeFileSync(join(this.#folder, 'hosts'), `127.0.0.1 localhost\n${lines.join('')}`);
  }

  remove(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
