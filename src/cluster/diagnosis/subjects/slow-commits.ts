/** Commits that were seen to wait: since when, and for which standby. Pure. */

import { isSameName, parseStandbyNames } from '../../../core/formats/standby-names.js';
import { counted } from '../../../terminal/output.js';
import { formatBytes } from '../../../text/bytes.js';
import { type ClusterPoll, masterOf } from '../../polls/cluster-poll.js';
import type { SyncSender } from '../../polls/waiting-commits.js';
import { type Advice, condition, type Finding, findingOf } from '../finding.js';

const slowCommits = condition('slow-commits', 'warning', 'sync', 'none');

export function slowCommitFindings(cluster: ClusterPoll): readonly Finding[] {
  const { commitWait: wait, registry } = cluster;
  if (!wait) return [];
  if (wait.error !== undefined) {
    const text = `it is unknown whether commits on ${registry.master} still wait${waitingSince(cluster)}: ${wait.error}`;
    return [findingOf(slowCommits, null, text, 'run pgkeeper status again')];
  }
  const { text, fix } = awaited(cluster, wait.senders);
  return [
    findingOf(
      slowCommits,
      null,
      `commits on ${registry.master} wait for ${text}${waitingSince(cluster)}`,
      fix,
    ),
  ];
}

/** Ends a sentence on commits that wait. Empty if none was seen. */
export function waitingSince({ commitWait }: ClusterPoll): string {
  if (!commitWait) return '';
  const began = commitWait.commits[0]?.began;
  return ` (${counted(commitWait.commits.length, 'statement')}${began ? `, running since ${began}` : ''})`;
}

function awaited(cluster: ClusterPoll, senders: readonly SyncSender[]): Advice {
  const parsed = parseStandbyNames(masterOf(cluster)?.observation.names ?? '');
  const { needed, names } = parsed.kind === 'parsed' ? parsed.value : { needed: 0, names: [] };
  const listed = (texts: readonly string[]): string => texts.join(', and for ') || 'a synchronous standby';
  const behind = (key: Exclude<keyof SyncSender, 'name'>, verb: string): readonly string[] =>
    senders
      .filter((one) => one[key] > 0)
      .map((one) => `${one.name}, which has ${formatBytes(one[key])} to ${verb}`);
  if (senders.length < needed) {
    const present = ['*', cluster.registry.master ?? '', ...senders.map(({ name }) => name)];
    const absent = names.filter((name) => !present.some((one) => isSameName(one, name)));
    return {
      text: listed(absent.map((name) => `${name}, which does not stream`)),
      fix: 'restore its replication',
    };
  }
  const unflushed = behind('unflushedBytes', 'flush');
  const unreplayed = behind('unreplayedBytes', 'replay');
  return senders.length - unflushed.length >= needed && unreplayed.length > 0
    ? {
        text: listed(unreplayed),
        fix: 'synchronous_commit = remote_apply waits for the replay: look there for a pause, a delay or a long query',
      }
    : { text: listed(unflushed), fix: 'check its network and its disk, or slow down bulk writes' };
}
