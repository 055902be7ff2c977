/** Keeps the list of nodes current, and saves it, so that `connect` also starts while no worker answers. */

import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { digestOf, signatureOf } from '../../http/token.js';
import { replaceFile } from '../../process/files/durable.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { endpointText } from '../files/haproxy-cfg.js';
import { findList, type Listener, noListFailure, type Search } from './find-list.js';
import { isNodeList, type NodeList, whyNotSuccessor } from './node-list.js';
import { type ConnectRequest, tokenInFile } from './options.js';

interface Saved {
  /** The command's argument. Other hosts may mean another cluster. */
  readonly hosts: string;
  /** Tells whether the user has given another token since. */
  readonly tokenMark: string;
  readonly list: NodeList;
}

export class Follower {
  readonly #request: ConnectRequest;
  readonly #file: string;
  readonly #hosts: string;
  #tokenDigest: Buffer;
  #saved: Saved | null;

  constructor(request: ConnectRequest, token: string) {
    this.#request = request;
    this.#file = join(request.folder, 'nodes.json');
    this.#hosts = request.hosts.map(endpointText).join();
    this.#tokenDigest = digestOf(token);
    const saved = parseSaved(readFileOrEmpty(this.#file));
    this.#saved = saved?.hosts === this.#hosts ? saved : null;
  }

  /** The list with which to start. A saved one that belongs to an earlier token is used only if no master answers. */
  async firstList(): Promise<NodeList> {
    if (this.#saved?.tokenMark === this.#tokenMark) return this.#saved.list;
    const search = await this.#search();
    if (search.list !== null && (search.list.isMaster || this.#saved === null)) this.#save(search.list);
    if (this.#saved === null) throw noListFailure(search);
    return this.#saved.list;
  }

  /** Returns the master's list. Rejects if no master gives one. */
  async renew(): Promise<NodeList> {
    const { list, failures } = await this.#search();
    if (list?.isMaster === true) {
      this.#save(list);
      return list;
    }
    this.#rereadToken();
    throw new Error(list === null ? [...failures].sort().join('; ') : 'only standbys answer');
  }

  get #tokenMark(): string {
    return signatureOf(this.#tokenDigest, 'saved list');
  }

  /** The given hosts come last, because they may have been removed from the cluster long ago. */
  async #search(): Promise<Search> {
    const saved = this.#saved;
    const whyNot = (next: NodeList): string | null => {
      const why = saved?.tokenMark === this.#tokenMark ? whyNotSuccessor(saved.list, next) : null;
      return why && `${why}; to follow it all the same, delete ${this.#file}, and restart`;
    };
    const find = (listeners: readonly Listener[]): Promise<Search> =>
      findList(listeners, this.#tokenDigest, whyNot);
    const nodes = saved?.list.nodes ?? [];
    const groups = [nodes.filter(({ name }) => name === saved?.list.node), nodes]
      .map((group) => group.map(({ listener }) => listener))
      .concat([[...this.#request.hosts]]);
    const failures = new Set<string>();
    for (const group of groups) {
      const search = await find(group);
      if (search.list !== null) return search;
      for (const failure of search.failures) failures.add(failure);
    }
    return { list: null, failures: [...failures] };
  }

  #save(list: NodeList): void {
    const saved = { hosts: this.#hosts, tokenMark: this.#tokenMark, list };
    if (isDeepStrictEqual(saved, this.#saved)) return;
    replaceFile(this.#file, `${JSON.stringify(saved, null, 2)}\n`, { mode: 0o600 });
    this.#saved = saved;
  }

  /** The cluster's token may have been replaced, and the file with it. */
  #rereadToken(): void {
    const { tokenFile } = this.#request;
    try {
      if (tokenFile !== null) this.#tokenDigest = digestOf(tokenInFile(tokenFile));
    } catch {
      // A pipe gives its token only once.
    }
  }
}

/** Null for a missing or damaged file. The given hosts then supply a new list. */
function parseSaved(text: string): Saved | null {
  try {
    const saved: Saved = JSON.parse(text);
    return isNodeList(saved.list) ? saved : null;
  } catch {
    return null;
  }
}
