/** A node as a proxy sees it: the real role checks with a chosen view, and a server that only says its name. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { type NodeView, nodeView } from '../../src/core/node-view.js';
import { HeldChecks } from '../../src/http/held-checks.js';
import { type Listener, type ListenerOptions, listen } from '../../src/http/listener.js';
import { roleChecks } from '../../src/http/role-checks.js';
import type { NodeSource, RoleRequest, Route } from '../../src/http/route.js';
import type { ProxyNode } from '../../src/proxy/files/haproxy-cfg.js';
import { freePort } from '../../src/testbed/free-port.js';
import { keeperOf, stepAt } from './node-views.js';

const host = '127.0.0.1';
const view = nodeView(keeperOf('n1'), stepAt);
const never = (): Promise<never> => new Promise(() => undefined);

export type FakeWorker = 'master' | 'spared' | 'standby' | 'cut off' | 'stalled' | 'dead';

export class FakeNode {
  readonly place: ProxyNode;
  readonly requests: RoleRequest[] = [];
  isFrozen = false;
  probes = 0;
  lagBytes = 0;
  #worker: FakeWorker = 'dead';
  #listener: Listener | null = null;
  readonly #server = createServer((socket) => {
    socket.on('error', () => undefined);
    socket.on('data', ([first]) => {
      if (first === 0) this.probes++;
      if (!this.isFrozen) socket.end(first === 0 ? 'N' : this.place.name);
    });
  });
  readonly #view = (): NodeView => ({
    ...view,
    isPrimary: this.#worker.endsWith('master'),
    isReplica: this.#worker === 'standby',
    isCutOff: this.#worker === 'cut off',
    hasPermit: this.#worker !== 'standby' && this.#worker !== 'cut off',
    hasSteppedDown: this.#worker === 'standby' || this.#worker === 'cut off',
    lagBytes: this.lagBytes,
  });
  readonly #heldChecks = new HeldChecks(this.#view, () => 15_000);
  readonly #source: NodeSource = {
    view: this.#view,
    clusterName: () => 'shop',
    isLive: () => true,
    version: '',
    onRoleCheck: (request) => this.requests.push(request),
  };
  readonly #routes = roleChecks({ ...this.#source, heldChecks: this.#heldChecks });
  readonly #tls: ListenerOptions['tls'];

  private constructor(place: ProxyNode, tls: ListenerOptions['tls']) {
    this.#tls = tls;
    this.place = place;
  }

  static async start(
    name: string,
    worker: FakeWorker,
    tls: ListenerOptions['tls'] = null,
  ): Promise<FakeNode> {
    const server = { host, port: await freePort(host) };
    const node = new FakeNode(
      {
        name,
        server,
        listener: { host, port: await freePort(host), hasTls: tls !== null },
      },
      tls,
    );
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
    this.#heldChecks.review();
    const options = { ...this.place.listener, tls: this.#tls, tokenFile: null };
    if (worker !== 'dead')
      this.#listener ??= await listen(options, { get: (path) => this.#routeOf(path) }, () => undefined);
  }

  #routeOf(path: string): Route | undefined {
    if (this.#worker === 'stalled') return { isOpen: true, answer: never };
    const route = this.#routes.get(path);
    if (route === undefined) return undefined;
    return {
      isOpen: true,
      answer: async (...request) => {
        const answer = await route.answer(...request);
        return this.#worker === 'stalled' ? never() : answer;
      },
    };
  }

  remove(): void {
    this.#listener?.close();
    this.#server.close();
  }
}
