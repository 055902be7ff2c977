/** Replicas that are down, promoted, or do not follow their upstream. Pure. */

import { howTo } from '../../../text/platform-advice.js';
import { parseState } from '../../../text/worker-state.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { answered } from '../../polls/cluster-poll.js';
import type { Answered } from '../../polls/server-poll.js';
import type { ReplicaStatus } from '../cluster-status.js';
import type { Finding, Level } from '../finding.js';
import { condition, nodeFinding } from '../finding.js';
import { replicaStatus } from '../replica-status.js';
import { startFailureOf } from './hosts.js';
import { streamingFailure } from './streaming.js';

/** Only a promoted replica is a problem: no other blocks a failover. */
export function replicaTroubles(cluster: ClusterPoll): readonly Finding[] {
  return (cluster.replicas ?? []).flatMap((replica) =>
    findingsOf(cluster, replicaStatus(cluster, replica), answered(replica)),
  );
}

function findingsOf(cluster: ClusterPoll, replica: ReplicaStatus, poll: Answered | null): readonly Finding[] {
  const { name, state, upstream, streams_from: sender, pending_restart: pending } = replica;
  const one = (subject: string, text: string, fix: string, level: Level = 'warning'): readonly Finding[] => [
    {
      ...nodeFinding(condition('replica', level, 'replica', 'none'), name, text, fix),
      sentence: `replica ${name} ${text}`,
      subject,
    },
  ];
  const remove = `pgkeeper del-replica ${name}`;
  const rejoin = 'stop its worker, run pgkeeper rejoin on its host, and start the worker again';
  const failedStart = poll === null ? startFailureOf(cluster, name) : null;
  if (failedStart !== null) return one('down', failedStart.text, failedStart.fix);
  if (poll === null)
    return one(
      'down',
      `cannot be reached (${replica.error})`,
      `start it, or if it is gone for good: ${remove}`,
    );
  if (replica.role === 'promoted')
    return one(
      'promoted',
      'was promoted, and accepts writes that the cluster will never have',
      `to keep it apart: ${remove}. To discard those writes, stop its server, ${rejoin}`,
      'problem',
    );
  const stream = (): readonly Finding[] => {
    if (parseState(state).name === 'replica:diverged')
      return one(
        'stream',
        'needs a rewind or a copy, which would discard data that only it has',
        `save what you need from it, then ${rejoin}`,
      );
    const failure = streamingFailure(cluster.registry, name, poll);
    if (sender === null)
      return one(
        'stream',
        `does not stream${failure.text}`,
        replica.delay_ms && !poll.streamingError
          ? 'a delayed replica streams again when it has replayed the WAL that it has; if this lasts longer than its delay, see the log of its server'
          : failure.fix,
      );
    return upstream === null || upstream === sender
      ? []
      : one(
          'upstream',
          `streams from ${sender}, not from its upstream ${upstream}`,
          `it returns when ${upstream} is fit`,
        );
  };
  return [
    ...(replica.worker
      ? []
      : one('worker', 'has no running worker', `on its host: ${howTo('start-worker')}`)),
    ...stream(),
    ...(poll?.observation.replayPaused
      ? one(
          'replay',
          'has paused its replay',
          'its server log says why; to go on: SELECT pg_wal_replay_resume()',
        )
      : []),
    ...(pending?.length
      ? one('pending-restart', `has a pending restart for ${pending.join(', ')}`, 'restart its server')
      : []),
  ];
}
