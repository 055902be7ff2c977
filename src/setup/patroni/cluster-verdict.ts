/** `init --from-patroni`: what becomes of the settings that all members share. Pure. */
import { since } from '../../core/formats/postgres-versions.js';
import { formatStandbyNames } from '../../core/formats/standby-names.js';
import type { SettingValues } from '../../host/machine/options.js';
import { type Section, sectionAt, textAt } from '../../process/managers/patroni-config.js';
import { standbyNames } from '../../settings/cluster/names.js';
import { formatBytes } from '../../text/bytes.js';
import { parseBoolean, parseSize } from '../../text/setting-values.js';
import type { ClusterFacts, Member } from './inspect.js';
import { unknownDcsKeys } from './known-keys.js';
import { lostCommands } from './member-verdict.js';
import { memberSlotOf, permanentLogicalSlots, permanentSlots } from './slot-names.js';
import { isNeverSynchronous, lostTags, mayBeSynchronous, priorityOf } from './tags.js';
import { carried, combined, type Part, type Verdict } from './verdict.js';

export interface LeaderFacts {
  readonly major: number;
  readonly slots: readonly {
    readonly name: string;
    readonly isLogical: boolean;
    readonly isActive: boolean;
    readonly failover: boolean;
    readonly heldBytes: number;
  }[];
  readonly standbyNames?: string;
  readonly hasSlotLimit: boolean;
  /** pgkeeper's max_slot_wal_keep_size for this disk. */
  readonly usualSlotLimit: string;
}

export const isOn = (config: Section, key: string): boolean =>
  parseBoolean(textAt(config, key) ?? 'off') === true;

export const twoVotersLoss =
  "etcd's vote: two nodes alone cannot tell a lost host from a partition, so if the master's host is lost, you must run pgkeeper failover. To keep that automatic, give join the option --witness CONNINFO";

/** `given` has the values of --set. */
export function clusterVerdict(cluster: ClusterFacts, leader: LeaderFacts, given: SettingValues): Verdict {
  const { dynamic, members } = cluster;
  const lagBytes = parseSize(textAt(dynamic, 'maximum_lag_on_failover') ?? '1MB') ?? 2 ** 20;
  const ranked = members.filter(({ tags }) => priorityOf(tags) !== 100);
  return combined([
    synchronousPart(cluster, given),
    // Patroni never relaxes the operator's own list.
    !isSynchronous(dynamic) && leader.standbyNames
      ? carried(`your own ${standbyNames}`, { 'pg_keeper.sync_mode': 'strict' }, given)
      : {},
    // pgkeeper refuses 0, which elsewhere means no limit.
    carried('maximum_lag_on_failover', { 'pg_keeper.max_failover_lag': `${Math.max(lagBytes, 1)}B` }, given),
    slotPart(cluster, leader, given),
    {
      carriedOver: ranked.map(
        ({ name, tags }) => `the failover tags of ${name}: pg_keeper.priority = '${priorityOf(tags)}'`,
      ),
      replaced: [
        `ttl = ${textAt(dynamic, 'ttl') ?? 30}: a silent master is replaced after T, which is 5 s unless you set pg_keeper.keepalive_count. A crashed one is replaced at once`,
      ],
      lost: [
        ...members.flatMap(lostTags),
        ...lostCommands(dynamic),
        ...(cluster.hasScheduledSwitchover ? ['the scheduled switchover'] : []),
        ...members.flatMap(({ name, hasScheduledRestart }) =>
          hasScheduledRestart ? [`the scheduled restart of ${name}`] : [],
        ),
      ],
      unknownKeys: unknownDcsKeys(dynamic),
      obstacles: members.flatMap(unfitness),
    },
    { lost: members.length === 2 ? [twoVotersLoss] : [] },
  ]);
}

function unfitness({ name, role, state, tags }: Member): readonly string[] {
  if (role === 'leader' && priorityOf(tags) === 0)
    return [`the leader ${name} is tagged never to be master; run patronictl switchover first`];
  return ['running', 'streaming', 'in archive recovery'].includes(state)
    ? []
    : [`the member ${name} is in the state "${state}"; repair it, or stop its Patroni for good`];
}

const isQuorum = (dynamic: Section): boolean =>
  textAt(dynamic, 'synchronous_mode')?.toLowerCase() === 'quorum';

export const isSynchronous = (dynamic: Section): boolean =>
  isQuorum(dynamic) || isOn(dynamic, 'synchronous_mode');

/** The present synchronous standbys come first. As with Patroni, members that are never promoted come last. */
function placeInList({ role, tags }: Member): number {
  if (priorityOf(tags) === 0) return 3;
  return role === 'leader' ? 2 : Number(role === 'replica');
}

function synchronousPart({ dynamic, members }: ClusterFacts, given: SettingValues): Part {
  if (!isSynchronous(dynamic))
    return carried('synchronous_mode is off', { 'pg_keeper.auto_sync': 'off' }, given);
  const isStrict = isOn(dynamic, 'synchronous_mode_strict');
  const strict = isStrict
    ? carried('synchronous_mode_strict', { 'pg_keeper.sync_mode': 'strict' }, given)
    : {};
  const listed = members
    .filter(({ tags }) => !isNeverSynchronous(tags))
    .toSorted((a, b) => placeInList(a) - placeInList(b))
    .map(({ name }) => name);
  const hasNosync = listed.length < members.length;
  const able = members.filter(mayBeSynchronous).length;
  if (able === 0 && !isStrict)
    return carried(
      'synchronous_mode, without a standby for it',
      { 'pg_keeper.auto_sync': hasNosync ? 'off' : 'on' },
      given,
    );
  // Patroni too waits for no more standbys than there are.
  const count = Math.max(1, Math.trunc(Number(textAt(dynamic, 'synchronous_node_count') ?? 1)) || 1);
  const needed = Math.max(1, Math.min(count, able));
  const present = members.filter(({ role }) => role === 'sync_standby' || role === 'quorum_standby').length;
  // With FIRST, /sync and /async keep their meaning. The last entry stands for the nodes that are added later.
  const method = isQuorum(dynamic) ? 'quorum' : 'priority';
  const names = formatStandbyNames({ method, needed, names: hasNosync ? listed : [...listed, '*'] });
  return combined([
    carried(`synchronous_mode${hasNosync ? ' and nosync' : ''}`, { [standbyNames]: names }, given),
    strict,
    {
      replaced:
        needed < count
          ? [`synchronous_node_count = ${count}: only ${needed} of the standbys can be synchronous`]
          : [],
      obstacles:
        present < needed
          ? [
              `commits are to wait for ${needed} of the standbys, but only ${present} are synchronous now; wait until patronictl list shows them`,
            ]
          : [],
    },
  ]);
}

const slotLimit = 'max_slot_wal_keep_size';

function slotPart({ dynamic, members }: ClusterFacts, leader: LeaderFacts, given: SettingValues): Part {
  const ofMembers = members.map(({ name }) => memberSlotOf(name));
  const others = leader.slots.filter(({ name }) => !ofMembers.includes(name));
  const isWanted = ({ name, isActive }: LeaderFacts['slots'][number]): boolean =>
    isActive || permanentSlots(dynamic).has(name);
  const physical = others.filter((slot) => !slot.isLogical && isWanted(slot)).map(({ name }) => name);
  const unused = others.filter((slot) => !slot.isLogical && !isWanted(slot)).map(({ name }) => name);
  const logical = others.filter(({ name }) => permanentLogicalSlots(dynamic).includes(name));
  const isBounded = slotLimit in given ? given[slotLimit] !== '-1' : true;
  // The limit must not invalidate a slot at once.
  const heldBytes = Math.max(0, ...leader.slots.map((slot) => slot.heldBytes));
  const limit =
    2 * heldBytes > (parseSize(leader.usualSlotLimit) ?? 0)
      ? `${Math.ceil(heldBytes / 2 ** 19)}MB`
      : leader.usualSlotLimit;
  const setsLimit = !leader.hasSlotLimit && !(slotLimit in given);
  return combined([
    setsLimit ? { settings: { [slotLimit]: limit } } : {},
    {
      carriedOver: isBounded ? physical.map((name) => `the slot ${name}: every standby keeps a copy`) : [],
      lost: [
        ...unused.map(
          (name) =>
            `perhaps a member: the slot ${name} is unused and not permanent. A member whose host is down is not counted, and its tags are unknown; start it first`,
        ),
        ...(isBounded
          ? []
          : physical.map(
              (name) =>
                `the slot ${name}, at the next failover: standbys keep copies only if ${slotLimit} has a limit`,
            )),
        ...(setsLimit ? others : []).map(
          ({ name, heldBytes }) =>
            `unlimited WAL for the slot ${name}: ${slotLimit} becomes ${limit}, and a slot that falls further behind is invalidated. It holds ${formatBytes(heldBytes)} now. For another limit, add --set ${slotLimit}=SIZE`,
        ),
      ],
    },
    ...logical.map((slot) => logicalPart(slot, leader.major)),
    sectionAt(dynamic, 'postgresql')['use_slots'] === false
      ? {
          replaced: [
            'use_slots = false: every node gets a slot, unless you set pg_keeper.manage_slots = off',
          ],
        }
      : {},
  ]);
}

function logicalPart({ name, failover }: LeaderFacts['slots'][number], major: number): Part {
  const lost = (why: string): Part => ({
    lost: [`the logical slot ${name}, at the next change of master: ${why}`],
  });
  if (major < since.decodingOnStandbys) return lost(`a standby of PostgreSQL ${major} cannot hold it`);
  if (major >= since.failoverSlots && !failover)
    return lost('it lacks failover = true. docs/logical-replication.md says how to set that after the move');
  return { carriedOver: [`the logical slot ${name}: every standby keeps a copy`] };
}
