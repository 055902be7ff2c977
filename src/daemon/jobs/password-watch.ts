/** The worker's part of `pgkeeper password`. It shows that this host is prepared, and follows the change. */
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { replicasOf } from '../../core/model/replicas.js';
import type { Registry } from '../../core/model/types.js';
import { NoticeSessions } from '../../postgres/reports/notice-sessions.js';
import type { KnownNode } from '../../process/known-nodes.js';
import { followPasswordChange, preparedNotice } from '../../process/password-change.js';
import type { Next } from './scheduler.js';

export interface PasswordWatchOptions {
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly registry: () => Registry | null;
  readonly nodes: () => readonly KnownNode[];
}

export class PasswordWatch {
  readonly #options: PasswordWatchOptions;
  readonly #notice: NoticeSessions;

  constructor(options: PasswordWatchOptions) {
    this.#options = options;
    this.#notice = new NoticeSessions(() => [options.ownConninfo]);
  }

  async run(): Promise<Next> {
    const { nodeName, ownConninfo, nodes } = this.#options;
    const registry = this.#options.registry();
    const servers = registry === null ? nodes() : [...registry.nodes, ...replicasOf(registry)];
    const conninfos = new Set(servers.flatMap((server) => [server.conninfo, replicationConninfo(server)]));
    const prepared = await followPasswordChange(ownConninfo, [...conninfos], registry !== null);
    await this.#notice.show(prepared && preparedNotice(prepared, nodeName));
    return prepared === null ? 'idle' : 'busy';
  }

  stop(): void {
    void this.#notice.show(null);
  }
}
