/**
 * What each running HAProxy says in its role checks, as in `/primary?proxy=NAME&nodes=A,B&alive=1,0&host=HOST&pid=PID`.
 * Files before 0.9.0 send only the first two parameters. Pure.
 */

import { createHash } from 'node:crypto';
import { addressOf } from '../../core/detection/suspicion.js';
import type { Voter } from '../../core/model/types.js';
import type { RoleRequest } from '../../http/route.js';
import type { ProxyGap } from '../../postgres/reports/worker-report.js';

/** Above the longest --check-interval, together with the time for which a check is held. */
export const maxSilenceMs = 7000;
/** Anybody may send a role check. The ids of this many fit into the worker report. */
export const maxProxies = 40;

export interface RunningProxy {
  /** Tells it from the other proxies of this worker, and outlasts a reload. */
  readonly key: string;
  readonly name: string;
  readonly address: string;
  /** Its host and process. Without them, only the address tells it from others, and each node may see another. */
  readonly process: { readonly host: string; readonly pid: string } | null;
  /** The parameters of that name. */
  readonly nodes: string;
  readonly alive: string;
  readonly seenAt: number;
}

export class ProxyLists {
  readonly #proxies = new Map<string, RunningProxy>();

  get running(): readonly RunningProxy[] {
    return [...this.#proxies.values()];
  }

  /** Returns true for a proxy that was not known. */
  add({ query, address: source }: Pick<RoleRequest, 'query' | 'address'>, now: number): boolean {
    const [name, nodes, host] = [query.get('proxy'), query.get('nodes'), query.get('host')];
    if (name === null || nodes === null || !isWord(name)) return false;
    const address = source.replace(/^::ffff:/, '');
    const process = host !== null && isWord(host) ? { host, pid: query.get('pid') ?? '' } : null;
    const key = `${name} ${address} ${process?.host ?? ''}`;
    const alive = query.get('alive') ?? '';
    const isNew = !this.#proxies.has(key);
    if (isNew && this.#proxies.size >= maxProxies) return false;
    this.#proxies.set(key, { key, name, address, process, nodes, alive, seenAt: now });
    return isNew;
  }

  forgetSilent(now: number): void {
    for (const [key, { seenAt }] of this.#proxies) if (now - seenAt > maxSilenceMs) this.#proxies.delete(key);
  }

  gaps(registered: readonly Voter[], self: string): readonly ProxyGap[] {
    const gaps = this.running.flatMap((proxy) => {
      const nodes = unlistedNodes(proxy, registered, self);
      return nodes.length === 0 ? [] : { proxy: proxy.name, nodes };
    });
    return [...new Map(gaps.map((gap) => [JSON.stringify(gap), gap])).values()];
  }
}

const isWord = (text: string): boolean => /^[\w.:*-]{1,80}$/.test(text);

/** A short text by which two workers know the same proxy. */
export function idOf({ name, address, process }: RunningProxy): string {
  const who = process === null ? address : `${process.host} ${process.pid}`;
  return createHash('sha256').update(`${name} ${who}`).digest('base64url').slice(0, 4);
}

export function labelOf({ name, address, process }: RunningProxy): string {
  return `${name} on ${process === null ? address : `${process.host} (${address})`}`;
}

/** A list without the node that it was sent to has other names for the nodes, so it says nothing. */
export function unlistedNodes(
  proxy: RunningProxy,
  registered: readonly Voter[],
  self: string,
): readonly string[] {
  const names = registered
    .filter((node) => node.kind === 'node' && placeOf(node, proxy) < 0)
    .map(({ name }) => name);
  return names.includes(self) ? [] : names;
}

/** The proxy's own check of that node's PostgreSQL port fails. */
export function missesServer(proxy: RunningProxy, node: Voter): boolean {
  return proxy.alive.split(',')[placeOf(node, proxy)] === '0';
}

function placeOf({ conninfo }: Voter, { nodes }: RunningProxy): number {
  const address = addressOf(conninfo);
  return address === null ? -1 : nodes.split(',').indexOf(`${address.host}:${address.port}`);
}
