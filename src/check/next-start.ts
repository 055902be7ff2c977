/** Checks that each server would start again, and the local one as it runs now. */

import { about, type Finding, faultAbout } from '../cluster/diagnosis/finding.js';
import type { ClusterPoll } from '../cluster/polls/cluster-poll.js';
import { askNextStart, type NextStart, reportNextStart } from '../cluster/requests/next-start.js';
import { installedUnit } from '../process/systemd/installed-units.js';
import { startDifference } from '../process/systemd/next-start.js';
import { nextStartFaults, type StartedServer } from '../settings/cluster/next-start.js';

type LocalServer = StartedServer & { readonly name: string };

export const nextStartTopic = 'next start';

export function startWarning(node: string, text: string): Finding {
  return faultAbout(node, nextStartTopic, text, 'correct that while the server still runs');
}

/** `local` is null if the connected server runs on another host. */
export async function nextStartFindings(
  cluster: ClusterPoll | null,
  conninfo: string,
  local: LocalServer | null,
): Promise<readonly Finding[]> {
  const asked = cluster === null ? [] : await askWorkers(cluster, conninfo);
  const own = asked.find(({ node }) => node === local?.name);
  const isAnswered = own !== undefined && (own.isVerified === true || own.warnings.length > 0);
  const all =
    local === null || isAnswered ? asked : [...asked.filter((one) => one !== own), await tryHere(local)];
  for (const one of all) reportNextStart(one);
  return [
    ...all.flatMap(({ node, warnings }) => warnings.map((text) => startWarning(node, text))),
    ...(local === null ? [] : await differenceFindings(local)),
  ];
}

function askWorkers(cluster: ClusterPoll, conninfo: string): Promise<readonly NextStart[]> {
  const servers = [
    ...cluster.nodes.filter(({ voter }) => voter.kind === 'node'),
    ...(cluster.replicas ?? []),
  ];
  return Promise.all(servers.map((server) => askNextStart(cluster, server, conninfo)));
}

async function tryHere(local: LocalServer): Promise<NextStart> {
  const faults = await nextStartFaults(local);
  return {
    node: local.name,
    warnings: faults.filter(({ kind }) => kind !== 'unverified').map(({ text }) => text),
    notes: faults.filter(({ kind }) => kind === 'unverified').map(({ text }) => text),
  };
}

async function differenceFindings({ name, dataDirectory }: LocalServer): Promise<readonly Finding[]> {
  const unit = installedUnit(dataDirectory);
  const difference = unit && (await startDifference(dataDirectory, unit.name));
  return difference === null ? [] : [about('warning', name, nextStartTopic, difference.text, difference.fix)];
}
