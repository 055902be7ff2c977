/** Decides whether a node without data creates the cluster, joins it, or waits. Pure. */
import type { RunOptions } from './options.js';
import { type Peer, peersText, peerText } from './peer-list.js';
import { type PeerAnswer, runningIn } from './peers.js';

export type FirstStep =
  | { readonly kind: 'create' }
  | { readonly kind: 'join'; readonly master: Peer }
  | { readonly kind: 'wait'; readonly why: string }
  /** The options are wrong, unless this passes. */
  | { readonly kind: 'mistake'; readonly why: string; readonly hint: string };

type Facts = Pick<RunOptions, 'name' | 'peers' | 'self' | 'mayCreate'> & {
  /** Why the backup repository forbids a new cluster, or null. */
  readonly repository?: () => string | null;
  /** Missing for a restore. `path` is that of the record that the cluster has existed. */
  readonly record?: { readonly path: string; readonly exists: () => boolean };
  /** Missing unless an empty cluster needs a request. */
  readonly isRequested?: () => boolean;
};

/** A server that refuses the login has data too. */
export const showsData = (answers: readonly PeerAnswer[]): boolean =>
  answers.some(({ kind }) => kind !== 'empty' && kind !== 'silent');

/** `answers` are those of all other peers. `hasSeenData`: this node has had a sign of a cluster, now or earlier. */
export function firstStep(facts: Facts, answers: readonly PeerAnswer[], hasSeenData: boolean): FirstStep {
  const running = runningIn(answers);
  const mistake = (why: string, hint: string): FirstStep => ({ kind: 'mistake', why, hint });
  if (new Set(running.map(({ identifier }) => identifier)).size > 1)
    return mistake(
      `the peers ${peersText(running.map(({ peer }) => peer))} belong to different clusters`,
      'Correct --peers.',
    );
  const master = running.find(({ isMaster, names }) => isMaster && names.length > 0);
  if (master !== undefined) return { kind: 'join', master: master.peer };
  const rejecting = answers.find(({ kind }) => kind === 'rejects');
  if (rejecting?.kind === 'rejects' && running.length === 0)
    return mistake(
      `${peerText(rejecting.peer)} refuses the login, as it also does while it creates the cluster: ${rejecting.detail}`,
      wrongPasswordHint,
    );
  if (hasSeenData) return { kind: 'wait', why: 'the cluster exists, and has no master yet' };
  const empty = answers.filter((answer) => answer.kind === 'empty');
  const differing = empty.find(({ peers }) => peers !== peersText(facts.peers));
  if (differing !== undefined)
    return mistake(
      `${differing.name} has the peers ${differing.peers}, and this node has ${peersText(facts.peers)}`,
      'Give every node the same --peers, in the same order.',
    );
  const twice = [facts.name, ...empty.map(({ name }) => name)].find((name, i, all) => all.indexOf(name) < i);
  if (twice !== undefined)
    return mistake(
      `two entries of --peers lead to a node called ${twice}`,
      'List each node once, and give each its own --name.',
    );
  const [first = facts.self] = facts.peers;
  if (!facts.mayCreate)
    return {
      kind: 'wait',
      why: `no peer shows data, and --no-create forbids a new cluster. ${noCreateHint}`,
    };
  const obstacle = facts.repository?.() ?? null;
  if (obstacle !== null) return { kind: 'wait', why: obstacle };
  const { record } = facts;
  const holder = record?.exists() ? facts.name : empty.find(({ hasRecord }) => hasRecord)?.name;
  if (record !== undefined && holder !== undefined)
    return {
      kind: 'wait',
      why: `no peer shows data, but ${holder} has recorded that this cluster existed. ${restoreHint} (with Compose, PGKEEPER_FROM_BACKUP). To start with an empty cluster instead, remove ${record.path} on every node`,
    };
  if (first !== facts.self)
    return { kind: 'wait', why: `no peer shows data, and only ${peerText(first)} may create the cluster` };
  if (facts.isRequested?.() === false)
    return {
      kind: 'wait',
      why: `no peer shows data, and nobody asks for an empty cluster, as an installation does. ${restoreHint} (in the Helm chart, restore.stanza). To start with an empty cluster instead, connect to the database pgkeeper_create on this node (in the Helm chart, give startEmpty a new value)`,
    };
  const silent = answers.filter(({ kind }) => kind === 'silent').map(({ peer }) => peer);
  return silent.length === 0
    ? { kind: 'create' }
    : {
        kind: 'wait',
        why: `${peersText(silent)} may have data; a cluster is created only when every peer answers that it has none`,
      };
}

const restoreHint = 'Start a node that has the data, or restore a backup with --from-backup';

const wrongPasswordHint =
  'Give every node the same --password-file, with the password that the role pgkeeper has now, and check that --peers names only nodes of this cluster.';

const noCreateHint =
  'Start a node that has the data. If all data are lost, start the nodes without --no-create (with Compose, remove PGKEEPER_NO_CREATE; in the Helm chart, createCluster=true), to restore a backup (--from-backup; in the Helm chart, restore.stanza), or to create an empty cluster with a new stanza for its backups (backup.stanza).';
