/** The HAProxy of `connect`: a child process, whose files are in the working directory. */

import { type ChildProcess, spawn } from 'node:child_process';
import { hostname } from 'node:os';
import { createInterface } from 'node:readline';
import { pollUntil } from '../../poll-until.js';
import { replaceFile } from '../../process/files/durable.js';
import { resolveAddresses } from '../../settings/hba/known-logins.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { type HostNames, resolveHostNames } from '../config/host-names.js';
import { type Endpoint, endpointText, haproxyCfg, type ProxyPool } from '../files/haproxy-cfg.js';
import { checksumOf, loadedDescription } from '../files/haproxy-control.js';
import type { NodeList } from './node-list.js';
import type { ConnectRequest } from './options.js';

/** The path is relative, because that of a socket may have only 107 bytes. */
export const localSocket = 'haproxy.sock';
const configFile = 'haproxy.cfg';
const loadTimeoutMs = 15_000;

/** An ordinary user's PATH lacks the folder in which packages put HAProxy. */
export const haproxyPath = (): string => `${process.env['PATH']}:/usr/sbin:/usr/local/sbin`;

/** Each application host prefers another pool and another standby. */
function inOwnOrder<T>(all: readonly T[], addressOf: (one: T) => Endpoint): readonly T[] {
  const rankOf = (one: T): string => checksumOf(`${hostname()} ${endpointText(addressOf(one))}`);
  return [...all].sort((a, b) => rankOf(a).localeCompare(rankOf(b)));
}

/** A pool without a node comes last, because no worker says when it is broken. */
function poolsInOrder(pools: readonly ProxyPool[]): readonly ProxyPool[] {
  return [...inOwnOrder(pools, (pool) => pool)].sort(
    (a, b) => Number(a.node === null) - Number(b.node === null),
  );
}

export class LocalHaproxy {
  readonly #request: ConnectRequest;
  readonly #onServerDown: () => void;
  readonly #onEnd: (failure: CommandFailure) => void;
  #child: ChildProcess | null = null;
  #hasEnded = false;
  #loaded = '';
  #names: (HostNames & { readonly members: string }) | null = null;
  readonly #addresses = new Map<string, string>();
  /** HAProxy's complaints since its last start or reload. */
  #alerts: string[] = [];

  constructor(request: ConnectRequest, onServerDown: () => void, onEnd: (failure: CommandFailure) => void) {
    this.#request = request;
    this.#onServerDown = onServerDown;
    this.#onEnd = onEnd;
  }

  /** Starts or reloads HAProxy. Returns false if it has these nodes already. A reload ends no session. */
  async load({ systemIdentifier, failoverMs, nodes, pools }: NodeList): Promise<boolean> {
    const members = JSON.stringify([systemIdentifier, failoverMs, nodes, pools]);
    if (this.#names?.members !== members)
      this.#names = {
        members,
        ...(await resolveHostNames(
          nodes,
          undefined,
          pools.map(({ host }) => host),
        )),
      };
    const { dnsNames, fixedNames } = this.#names;
    const description = `pgkeeper ${checksumOf(members + (await this.#addressesOf(fixedNames)))}`;
    if (description === this.#loaded) return false;
    const { bind, writePort, readPort, poolPort, checkMs } = this.#request;
    const text = haproxyCfg({
      heading: ['pgkeeper connect writes this file, and undoes edits.'],
      bind: bind ?? '',
      writePort,
      readPort,
      toPools: pools.length === 0 ? undefined : { port: poolPort, pools: poolsInOrder(pools) },
      systemIdentifier,
      nodes: inOwnOrder(nodes, ({ server }) => server),
      // A request to cancel a query is a connection of its own, and must reach the same standby.
      balance: 'source',
      failoverMs,
      checkMs,
      dnsNames,
      isUnprivileged: true,
      lines: [`global: description ${description}`],
    });
    replaceFile(configFile, text, { mode: 0o600 });
    this.#alerts = [];
    if (this.#child === null) this.#start();
    else this.#child.kill('SIGUSR2');
    const isLoaded = async (): Promise<boolean> =>
      (await loadedDescription(localSocket).catch(() => null)) === description;
    await pollUntil(
      { everyMs: 50, timeoutMs: loadTimeoutMs },
      async () => this.#hasEnded || (await isLoaded()),
    );
    if (!(await isLoaded())) throw this.#failure('HAProxy has not loaded its file');
    this.#loaded = description;
    return true;
  }

  /** Ends all sessions. */
  async stop(): Promise<void> {
    const child = this.#child;
    if (child === null || this.#hasEnded) return;
    await new Promise((resolve) => child.once('close', resolve).kill('SIGTERM'));
  }

  /** HAProxy looks these names up only when it loads its file. A failed lookup must cause no reload, which would drop the node. */
  async #addressesOf(names: readonly string[]): Promise<string> {
    for (const name of names) {
      const found = await resolveAddresses(name);
      if (!found.includes(name)) this.#addresses.set(name, [...found].sort().join());
    }
    return names.map((name) => this.#addresses.get(name)).join(' ');
  }

  #start(): void {
    const args = ['-W', '-db', '-S', `unix@${localSocket},mode,600`, '-f', configFile];
    const child = spawn('haproxy', args, { env: { PATH: haproxyPath() }, stdio: ['ignore', 'pipe', 'pipe'] });
    this.#child = child;
    createInterface(child.stdout).on('line', (line) => {
      if (/Server (write|read|pool)\/\S+ is DOWN/.test(line)) this.#onServerDown();
    });
    createInterface(child.stderr).on('line', (line) => {
      // A backend without a server is usual here, as that of the standbys' checks on a single node.
      if (line.startsWith('[ALERT]') && !line.includes('no server available'))
        this.#alerts = [...this.#alerts.slice(-9), line];
    });
    child.on('error', ({ message }) => this.#alerts.push(message));
    child.once('exit', (code, signal) => {
      this.#hasEnded = true;
      this.#onEnd(this.#failure(`HAProxy has ended with ${signal ?? `exit code ${code}`}`));
    });
  }

  #failure(message: string): CommandFailure {
    return new CommandFailure(exitCodes.failed, message, this.#alerts);
  }
}
