/** A node as a proxy sees it: the real role checks with a chosen view, and a server that only says its name. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { nodeView } from '../../src/core/node-view.js';
import { type Listener, listen } from '../../src/http/listener.js';
import { roleChecks } from '../../src/http/role-checks.js';
import { type RoleRequest, type Route, textAnswer } from '../../src/http/route.js';
import type { ProxyNode } from '../../src/proxy/haproxy-cfg.js';
import { freePort } from '../../src/testbed/free-port.js';
import { keeperOf, stepAt } from './node-views.js';

const host = '127.0.0.1';
const view = nodeView(keeperOf('n1'), stepAt);

/** The "old" ones are workers of 0.6.0. */
export type FakeWorker =
  | 'master'
  | 'spared'
  | 'standby'
  | 'stalled'
  | 'dead'
  | 'old master'
  | 'old lapsed'
  | 'old starting';

export class FakeNode {
  readonly place: ProxyNode;
  readonly requests: RoleRequest[] = [];
  isFrozen = false;
  probes = 0;
  #worker: FakeWorker = 'dead';
  #listener: Listener | null = null;
  readonly #server = createServer((socket) => {
    socket.on('error', () => undefined);
    socket.on('data', ([first]) => {
      if (first === 0) this.probes++;
      if (!this.isFrozen) socket.end(first === 0 ? 'N' : this.place.name);
    });
  });
  readonly #routes = roleChecks({
    view: () => ({
      ...view,
      isPrimary: this.#worker.endsWith('master'),
      isReplica: this.#worker === 'standby',
      hasPermit: this.#worker !== 'standby',
      hasSteppedDown: this.#worker === 'standby',
    }),
    clusterName: () => 'shop',
    isLive: () => true,
    version: '',
    onRoleCheck: (request) => this.requests.push(request),
  });

  private constructor(place: ProxyNode) {
    this.place = place;
  }

  static async start(name: string, worker: FakeWorker): Promise<FakeNode> {
    const server = { host, port: await freePort(host) };
    const node = new FakeNode({
      name,
      server,
      listener: { host, port: await freePort(host), hasTls: false },
    });
    await once(node.#server.listen(server), 'listening');
    await node.become(worker);
    return node;
  }

  async become(worker: FakeWorker): Promise<void> {
    if (worker === 'dead' || this.#worker === 'stalled') {
      this.#listener?.close();
      this.#listener = null;
    }
    this.#worker = worker;
    const options = { ...this.place.listener, tls: null, tokenFile: null };
    if (worker !== 'dead')
      this.#listener ??= await listen(options, { get: (path) => this.#routeOf(path) }, () => undefined);
  }

  #routeOf(path: string): Route | undefined {
    if (this.#worker === 'stalled') return { isOpen: true, answer: () => new Promise(() => undefined) };
    if (this.#worker === 'old starting') return { isOpen: true, answer: () => textAnswer(503, 'no') };
    return this.#worker.startsWith('old') && path === '/stepped-down' ? undefined : this.#routes.get(path);
  }

  remove(): void {
    this.#listener?.close();
    this.#server.close();
  }
}
