/** Stalled and full disks, as the workers report them. Pure. */

import { type DiskTrouble, parseDiskNotice } from '../../../postgres/reports/disk-notices.js';
import type { ClusterPoll } from '../../polls/cluster-poll.js';
import { condition, type Finding, findingOf } from '../finding.js';

const diskTrouble = condition('disk', 'problem', 'disk', 'election');

const places: Readonly<Record<DiskTrouble['place'], string>> = {
  data: 'the data directory',
  wal: 'pg_wal',
};

const texts: Readonly<Record<DiskTrouble['kind'], { readonly fact: string; readonly advice: string }>> = {
  stalled: {
    fact: 'accepts no writes',
    advice: 'check the storage of that host; if it was frozen with fsfreeze, thaw it',
  },
  full: { fact: 'is full', advice: 'free up space on that disk, but never delete files from pg_wal' },
};

export function diskTroubleOf({ nodes }: ClusterPoll, name: string): DiskTrouble | null {
  const notices = nodes.flatMap(({ poll }) => (poll.kind === 'answered' ? (poll.diskNotices ?? []) : []));
  return parseDiskNotice(notices, name);
}

export function diskFindings(cluster: ClusterPoll): readonly Finding[] {
  return cluster.registry.nodes.flatMap(({ name }) => {
    const trouble = diskTroubleOf(cluster, name);
    if (trouble === null) return [];
    const { fact, advice } = texts[trouble.kind];
    return [findingOf(diskTrouble, name, `the disk of ${places[trouble.place]} on ${name} ${fact}`, advice)];
  });
}
