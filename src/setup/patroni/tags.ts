/** What the tags of a member mean to Patroni, and what becomes of them. Pure. */
import type { Section } from '../../process/managers/patroni-config.js';
import { parseBoolean } from '../../text/setting-values.js';
import type { Member } from './inspect.js';

/** Patroni takes any text for true, also 'false' in quotes. */
export const hasTag = (tags: Section, name: string): boolean => Boolean(tags[name]);

const doesNotStream = (tags: Section): boolean => parseBoolean(String(tags['nostream'] ?? 'off')) === true;

/** Patroni's default of 1 becomes pgkeeper's default of 100. */
export function priorityOf(tags: Section): number {
  if (hasTag(tags, 'nofailover')) return 0;
  const given = Math.trunc(Number(tags['failover_priority'] ?? 1));
  if (Number.isNaN(given)) return 100;
  // `nofailover: false` overrules a priority of 0.
  if (given <= 0) return tags['nofailover'] === false ? 1 : 0;
  return Math.min(99 + given, 1_000_000);
}

/** Patroni 4.1 has a priority for this too. */
export const isNeverSynchronous = (tags: Section): boolean =>
  'nosync' in tags ? hasTag(tags, 'nosync') : Number(tags['sync_priority'] ?? 1) <= 0;

/** Commits can wait for this standby before it has joined. */
export const mayBeSynchronous = ({ role, tags }: Member): boolean =>
  role !== 'leader' && !isNeverSynchronous(tags) && !hasTag(tags, 'replicatefrom') && !doesNotStream(tags);

const consequences: ReadonlyMap<string, string> = new Map([
  ['noloadbalance', '/replica will answer 200 there'],
  ['clonefrom', 'copies come from the master, or from pg_keeper.clone_command'],
  ['replicatefrom', 'a node streams from the master; only a replica (join --replica --upstream) can cascade'],
  ['nostream', 'it will stream from the master'],
  ['sync_priority', 'commits wait for whichever listed standby answers first'],
]);

export function lostTags({ name, tags }: Member): readonly string[] {
  const isKept = (tag: string): boolean =>
    ['nofailover', 'failover_priority', 'nosync'].includes(tag) ||
    (tag === 'sync_priority' && isNeverSynchronous(tags)) ||
    (consequences.has(tag) && !hasTag(tags, tag));
  return Object.keys(tags)
    .filter((tag) => !isKept(tag))
    .map(
      (tag) =>
        `the tag ${tag} of ${name}: ${consequences.get(tag) ?? `a check with ?tag_${tag}= will answer 503`}`,
    );
}
