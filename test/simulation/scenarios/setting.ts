/** The cluster of a scenario: its voters, its sync configuration, and which nodes may lead. */
import type { CoreSettings } from '../../../src/core/model/types.js';
import { defaultSettings } from '../../support/core-state.js';
import { Cluster } from '../model/cluster.js';
import type { Host, WorkerClass } from '../model/host.js';

export interface Setting {
  readonly nodes: number;
  readonly witnesses?: number;
  /** The zone of each node. */
  readonly zones?: readonly string[];
  /** synchronous_standby_names in every server's configuration file. '' means sync off. */
  readonly names: string;
  /** Sets `names` in the file of n1 only. */
  readonly onlyOnMaster?: boolean;
  /** Nodes with priority 0. */
  readonly neverMaster?: readonly string[];
  /** Every node has the commit gate. 'local' adds clients with synchronous_commit = local. */
  readonly gate?: true | 'local';
  readonly latencyMs?: number;
  readonly settings?: Partial<CoreSettings>;
}

export function clusterOf(
  setting: Setting,
  seed: number,
  workerClass: WorkerClass,
  recording: boolean,
): Cluster {
  const { nodes, witnesses = 0, names, onlyOnMaster = false, neverMaster = [], settings = {} } = setting;
  const topology = {
    nodes,
    witnesses,
    zones: setting.zones,
    desiredSync: names,
    settings: { ...defaultSettings, ...settings },
    latencyMs: setting.latencyMs ?? 0.5,
    clockError: 0.001,
  };
  const cluster = new Cluster(topology, seed, workerClass, recording);
  for (const host of cluster.hosts) {
    if (onlyOnMaster && host.name !== 'n1') host.server.alterSystem({ userNames: '' });
    if (neverMaster.includes(host.name)) neverLeads(host);
  }
  if (setting.gate !== undefined) cluster.loadGate(cluster.hosts);
  cluster.hasLocalCommits = setting.gate === 'local';
  return cluster;
}

/** Sets priority 0, for the worker and in the server's files. */
export function neverLeads(host: Host): void {
  host.settings = { ...host.settings, priority: 0 };
  host.server.alterSystem({ priority: 0 });
}
