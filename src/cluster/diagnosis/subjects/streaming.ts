/** Whether each standby streams from the master, and how stale its data is without one. Pure. */

import { followsNobody } from '../../../core/detection/following.js';
import { streamsFrom } from '../../../core/detection/suspicion.js';
import { isInMaintenance } from '../../../core/model/plan.js';
import { hasFlushed, hasStream, type Registry } from '../../../core/model/types.js';
import { ageText } from '../../../text/duration.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answeringNodes, masterOf } from '../../polls/cluster-poll.js';
import { addressesOf, sendersNamed } from '../../polls/senders.js';
import type { Answered } from '../../polls/server-poll.js';
import type { Advice, Finding } from '../finding.js';
import { condition, findingOf, nodeFinding } from '../finding.js';
import { replayObstacles } from '../forecast/obstacles.js';
import { listenFailureOf } from './hosts.js';

const notStreaming = condition('not-streaming', 'problem', 'streaming', 'maybe-following');
const sharedName = condition('shared-name', 'problem', 'application_name', 'none');
const uncheckedStream = condition('unchecked-stream', 'warning', 'streaming', 'none');
const lastContact = condition('last-contact', 'warning', 'streaming', 'none', ['status']);

export function streamingFindings(cluster: ClusterPoll): readonly Finding[] {
  const master = masterOf(cluster);
  return answeringNodes(cluster)
    .filter(({ voter, poll }) => poll.observation.inRecovery && !cluster.otherWal?.has(voter.name))
    .flatMap(({ voter: { name }, poll }) =>
      master === null
        ? [contactFinding(cluster.registry, name, poll)]
        : streamFindings(cluster, master, name, poll),
    )
    .concat(master === null ? [] : silentNodeFindings(cluster, master));
}

/** The master's worker cannot check the stream of a node that does not answer, so commits still count it. */
function silentNodeFindings(cluster: ClusterPoll, master: Answered): readonly Finding[] {
  const { nodes, registry } = cluster;
  return nodes.flatMap(({ voter, poll }) => {
    const { name } = voter;
    if (poll.kind !== 'silent' || poll.failure.kind !== 'refused') return [];
    if (listenFailureOf(cluster, voter) !== null) return [];
    const streams = sendersNamed(master.observation, name).filter((one) =>
      hasFlushed(one, master.observation.received),
    );
    if (streams.length === 0) return [];
    const text = `refuses connections, but ${addressesOf(streams)} streams from ${registry.master} under its name`;
    return [
      nodeFinding(
        uncheckedStream,
        name,
        text,
        `if that is a copy of ${name}, stop it: a failover would lose the commits that only it has confirmed`,
      ),
    ];
  });
}

function streamFindings(
  cluster: ClusterPoll,
  master: Answered,
  name: string,
  poll: Answered,
): readonly Finding[] {
  const source = cluster.registry.master;
  const streams = sendersNamed(master.observation, name);
  const [stream] = streams;
  if (streams.length > 1) {
    const text = `${streams.length} servers stream from ${source} as "${name}": ${addressesOf(streams)}`;
    return [findingOf(sharedName, name, text, stopCopy(name))];
  }
  if (stream?.flushLsn != null && !hasStream(poll.observation)) {
    const text = `does not stream from ${source}, but ${addressesOf(streams)} streams under its name`;
    return [
      nodeFinding(notStreaming, name, text, `if that is no old connection of ${name}, ${stopCopy(name)}`),
    ];
  }
  if (stream?.state === 'streaming') return [];
  const report = (detail: string, fix: string): readonly Finding[] => [
    nodeFinding(notStreaming, name, `does not stream from ${source}${detail}`, fix),
  ];
  const obstacle = replayObstacles(cluster).find(({ node }) => node === name);
  if (obstacle !== undefined) return report('', obstacle.fix);
  if (stream !== undefined)
    return report(` yet (${stream.state ?? 'state hidden'})`, 'it is connected: wait until it has caught up');
  if (poll.observation.walReceiver?.status === 'streaming')
    return report(
      ' under its name',
      `on ${name}, primary_conninfo must lead to ${source} and have application_name=${name}`,
    );
  const { text, fix } = streamingFailure(cluster.registry, name, poll);
  return report(text, fix);
}

function stopCopy(name: string): string {
  return `stop the server that is not ${name}, or give it another application_name and an empty primary_slot_name`;
}

/** `text` follows the words "does not stream". It has PostgreSQL's error, and never a guess. */
export function streamingFailure(
  registry: Registry,
  name: string,
  { streamingError: error, observation }: Answered,
): Advice {
  if (followsNobody(observation))
    return {
      text: ': the workers have stopped its stream',
      fix: `they restart the stream when that is safe, so leave its primary_conninfo alone. If the stream stays stopped, read the workers' logs. If they show wal-differs, rescue the commits on ${name} before you restart or clone it`,
    };
  if (error && /requested WAL segment .*has already been removed/.test(error))
    return { text: `: ${error}`, fix: removedWalFix(registry, name, observation.isDelayed === true) };
  return error
    ? { text: `: ${error}`, fix: `correct that error, and ${name} reconnects automatically` }
    : { text: '', fix: `its worker reports no error: see the PostgreSQL log of ${name}` };
}

/** The conditions are those of `decideStandby` and of a read replica's `rebuild`, in core/roles. */
function removedWalFix(registry: Registry, name: string, isDelayed: boolean): string {
  if (isInMaintenance(registry, name))
    return `${name} needs a fresh copy of the master, which its worker makes when you end the maintenance: pgkeeper maintenance ${name} off`;
  if (isDelayed && !registry.nodes.some((node) => node.name === name))
    return 'its worker never copies a delayed replica by itself. If this lasts, pgkeeper status will show how to make a fresh copy';
  return `you need not act: unless ${name} gets that WAL elsewhere, its worker makes a fresh copy of the master by itself. If this lasts, look for rejoin-failed in pgkeeper events`;
}

function contactFinding(registry: Registry, name: string, poll: Answered): Finding {
  const master = registry.master === name ? 'a master' : `master ${registry.master}`;
  const ageMs = contactAgeMs(registry, poll);
  return findingOf(
    lastContact,
    name,
    ageMs === null
      ? `${name} has had no contact with ${master} since it started`
      : `${name}'s last contact with ${master}: ${ageText(ageMs)} ago`,
    'run pgkeeper explain to see why no standby has taken over',
  );
}

/**
 * The age of the last replayed transaction or of the master's last message, whichever is less. Messages from
 * another standby do not count.
 */
export function contactAgeMs(registry: Registry, { observation, replayedAgeMs }: Answered): number | null {
  const master = registry.nodes.find((node) => node.name === registry.master);
  const direct = master !== undefined && streamsFrom(observation, master);
  const messageAgeMs = direct ? (observation.walReceiver?.lastMessageAgeMs ?? null) : null;
  const ages = [replayedAgeMs, messageAgeMs].filter((age) => age !== null);
  return ages.length === 0 ? null : Math.min(...ages);
}
