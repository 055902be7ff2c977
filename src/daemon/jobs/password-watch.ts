/** The worker's part of `pgkeeper password`. It shows that this host is prepared, and follows the change. */

import { homeOfServer } from '../../cluster/connection/streaming-error.js';
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { replicaAsServer, replicasOf } from '../../core/model/replicas.js';
import type { Registry, Voter } from '../../core/model/types.js';
import type { Next } from '../../jobs/scheduler.js';
import { NoticeSessions } from '../../postgres/reports/notice-sessions.js';
import { formatPasswordReport } from '../../postgres/reports/password-report.js';
import type { KnownNode } from '../../process/known-nodes.js';
import { followPasswordChange, preparedNotice } from '../../process/password-change.js';
import { postmasterEnvironment } from '../../process/postmaster.js';
import { findPasswordOverrides, type HostLogins } from './password-overrides.js';

export interface PasswordWatchOptions {
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  /** As of the last poll of the local server. */
  readonly primaryConninfo: () => string;
  readonly registry: () => Registry | null;
  readonly nodes: () => readonly KnownNode[];
}

const conninfosOf = (server: Pick<Voter, 'conninfo' | 'replicationHost'>): readonly string[] => [
  server.conninfo,
  replicationConninfo(server),
];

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
    const conninfos = new Set(servers.flatMap(conninfosOf));
    const change = await followPasswordChange(ownConninfo, [...conninfos], registry !== null);
    if (change === null) {
      await this.#notice.show(null);
      return 'idle';
    }
    if (registry === null) return 'busy';
    const waiting = servers.filter((server) =>
      conninfosOf(server).some((one) => change.waiting.includes(one)),
    );
    const report = formatPasswordReport({
      isApplied: change.isApplied,
      waiting: waiting.map(({ name }) => name),
      overrides: findPasswordOverrides(await this.#hostLogins(registry), change),
    });
    await this.#notice.show(preparedNotice(change, nodeName), report);
    return 'busy';
  }

  async #hostLogins(registry: Registry): Promise<HostLogins> {
    const { ownConninfo, dataDirectory, primaryConninfo } = this.#options;
    const replicas = replicasOf(registry).flatMap(({ name }) => replicaAsServer(registry, name) ?? []);
    return {
      ownConninfo,
      primaryConninfo: primaryConninfo(),
      servers: [...registry.nodes.filter(({ kind }) => kind === 'node'), ...replicas],
      serverEnvironment: await postmasterEnvironment(dataDirectory),
      home: homeOfServer(dataDirectory),
    };
  }

  stop(): void {
    void this.#notice.show(null);
  }
}
