/** Refuses to continue the repository of a cluster that still has a running node. Two clusters would then write to it. */

import { reuseFlag } from '../../backup/setup/decision.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import { addressOfHost, isOwnAddress } from '../../host/machine/address.js';
import type { ServerOwner } from '../../host/machine/owner.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { actingAs, withRightsOf } from '../../process/change-user.js';
import { readIdentity } from '../../process/control-file.js';
import { type KnownNode, knownNodes } from '../../process/known-nodes.js';
import { configuredSettings } from '../../process/start-configuration.js';
import { parseListenAddress } from '../../settings/http.js';
import { refused } from '../../terminal/exit-codes.js';
import { oneLine } from '../../text/one-line.js';
import { probeOldNode } from './old-node-probe.js';

export const listenerSetting = 'pg_keeper.http_listen';

/** What one source knows about the old cluster. */
export interface OldCluster {
  readonly systemIdentifier: string | null;
  readonly nodes: readonly KnownNode[];
  /** Its value of pg_keeper.http_listen. */
  readonly listener?: string | undefined;
}

export interface NewNode {
  readonly owner: ServerOwner;
  /** The ports on this host at which the server that is replaced, or the new one, listens. */
  readonly ports: readonly number[];
  /** The nodes that have joined the new cluster, by their conninfos. */
  readonly members?: readonly string[];
}

/** What the last worker of a data directory knew. That includes the nodes that joined after the last backup. */
export function clusterOfData(dataDirectory: string, owner: ServerOwner): OldCluster {
  return withRightsOf(owner, () => {
    const nodes = knownNodes(dataDirectory);
    if (nodes.length === 0) return { systemIdentifier: null, nodes };
    const { systemIdentifier } = readIdentity(dataDirectory);
    return { systemIdentifier, nodes, listener: configuredSettings(dataDirectory)(listenerSetting) };
  });
}

/** The conninfos come from the server's user or from the backup, so they are used with that user's rights. */
export async function refuseOldNodes(sources: readonly OldCluster[], node: NewNode): Promise<void> {
  const answers = await actingAs(node.owner, () => askAll(sources, node));
  if (answers.length === 0) return;
  throw refused(`${reuseFlag} needs the old cluster to be gone, but an old node answers`, [
    ...answers,
    'Stop the old cluster with pgkeeper stop. If it has no master, stop the worker and the server on each host, and keep them off.',
    `A server that is no old node must be stopped too, until init has ended. For a test copy, leave out ${reuseFlag}.`,
  ]);
}

async function askAll(sources: readonly OldCluster[], { ports, members = [] }: NewNode): Promise<string[]> {
  const all = sources.flatMap(({ nodes, systemIdentifier }) =>
    nodes.map((one) => [formatHostPort(one.conninfo), { ...one, systemIdentifier }] as const),
  );
  const taken = members.map(formatHostPort);
  const nodes = await Promise.all(
    [...new Map(all)].map(async ([place, one]) => {
      const { host, port } = parseTarget(one.conninfo);
      const isLocal = await addressOfHost(host).then(isOwnAddress, () => false);
      return { ...one, place, isLocal, isNew: (isLocal && ports.includes(port)) || taken.includes(place) };
    }),
  );
  const isAdmitted = nodes.some(({ isLocal }) => isLocal);
  const [listener] = sources.flatMap((one) => parseListenAddress(one.listener ?? '') ?? []);
  const answers = await Promise.all(
    nodes
      .filter(({ isNew }) => !isNew)
      .map(async ({ name, conninfo, place, systemIdentifier, isLocal }) => {
        // The listener on this host may be the new worker's.
        const listenerPort = isLocal ? null : (listener?.port ?? null);
        const answer = await probeOldNode(conninfo, { systemIdentifier, isAdmitted, listenerPort });
        return answer === null ? [] : [oneLine(`- ${name} at ${place}: ${answer}`)];
      }),
  );
  return answers.flat();
}
