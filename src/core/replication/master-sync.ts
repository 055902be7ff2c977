/** Manages the master's synchronous set: the desired configuration, the live standbys, and the next step. */

import { streamsFrom } from '../detection/suspicion.js';
import { isSameName, parseStandbyNames } from '../formats/standby-names.js';
import { isReplaced } from '../history/same-voter.js';
import { heldVoters, majorityOf } from '../lease/lease.js';
import { linkOf, observe, ownLink, seenSince, voterNamed, votersOf } from '../links/links.js';
import { due, isIdle, note, send, type Turn } from '../links/turn.js';
import type { DesiredSync, Master } from '../model/master-state.js';
import type { Arrived, Keeper } from '../model/state.js';
import { failoverTimeMs, hasStream, holdNames, type Observation, type Registry } from '../model/types.js';
import { isZoneStrict, neededForTwoZones, spansZones } from '../model/zones.js';
import { holdAgain, isOverrideLost, takeAsDesiredSync } from './altered-names.js';
import { mayHaveMissedBranch } from './archive-readers.js';
import { ingestDesiredSync } from './desired-sync.js';
import { isOnEarlierTimeline } from './earlier-timeline.js';
import { flushedBy, namesStreaming } from './established.js';
import { alteredNames, reconcileForeignNames } from './foreign-names.js';
import { keepsUp, withoutLagging } from './lagging-members.js';
import { canLeave, isVoter } from './membership.js';
import { keepAbsentMembers, neverCommitsAlone, noteStrictMode } from './strict-mode.js';
import { abandonSyncChange, ingestSyncChange, startSyncChange, stepSyncChange } from './sync-change.js';
import {
  describeSync,
  hasVotingStandby,
  isAutoList,
  isManaged,
  namesForSyncState,
  namesNobody,
  nextSyncStep,
  noDesiredSync,
  resolveDesiredSync,
  syncStateOf,
  targetSyncState,
  withoutDisputed,
} from './sync-plan.js';
import { isTakenDown, watchShutdowns } from './taken-down.js';
import { noteZones } from './zone-mode.js';

/** How often the configuration files are read for a new desired configuration. A hint reads them at once. */
const desiredSyncEveryMs = 5000;

export function decideSync(k: Keeper, turn: Turn, m: Master, observation: Observation): void {
  const local = ownLink(k);
  const { registry } = k;
  if (registry === null || holdAgain(k, turn, m, observation, registry)) return;
  if (dropDisputedNames(k, turn, m, observation)) return;
  // With the former k, a node that joins R in the master's zone could confirm commits in place of another zone.
  const isDesiredSyncStale = m.neededByZones !== neededForTwoZones(registry, k.settings.name);
  if (
    m.desiredSyncText === null ||
    isDesiredSyncStale ||
    due(k, turn, m.desiredSyncReadAt + desiredSyncEveryMs)
  ) {
    if (m.change === null && send(k, turn, local, { kind: 'read-desired-sync' })) m.desiredSyncReadAt = k.now;
  }
  // First finish a change that is under way, and lift a commit hold that it left.
  const desiredSync =
    desiredSyncOf(k, turn, m, registry) ??
    (m.change === null && observation.names !== holdNames ? null : noDesiredSync);
  if (desiredSync === null) return reconcileForeignNames(k, turn, m, observation);
  m.desiredMembers = desiredSync.members;
  const lost = (name: string) =>
    k.now - (m.streamingAt.get(name) ?? m.since) >= failoverTimeMs(k.settings) ||
    m.disputed.has(name) ||
    isTakenDown(k, registry, observation, name) ||
    (isReplaced(registry, name) && (canLeave(k, m, name) || !isStillHere(k, observation, name)));
  const isBack = (name: string): boolean => desiredSync.members.includes(name) && !lost(name);
  if (m.change?.phase === 'await-fencing' && registry.syncNeeded > 0 && registry.syncMembers.some(isBack))
    abandonSyncChange(k, turn, m, 'the standby is back');
  if (m.change !== null) return stepSyncChange(k, turn, m, desiredSync);
  noteAsync(k, turn, m, registry);
  if (m.pending !== null || m.establishedVersion !== registry.version || !isIdle(local) || isDesiredSyncStale)
    return;
  const managed = isManaged(registry) || m.appliedNames !== null;
  // An abandoned first change left its commit hold. Nothing is managed yet, so restore the operator's value.
  const isLeftOver = !managed && observation.names === holdNames;
  if (isLeftOver && send(k, turn, local, { kind: 'set-names', names: alteredNames(m) })) {
    local.observedAt = Number.NEGATIVE_INFINITY;
    return;
  }
  if (managed && restoreNames(k, turn, m, observation, registry, desiredSync)) return;
  noteStrictMode(k, turn, m, lost);
  // After a change of the zones, k is about to follow.
  if (
    registry.syncWished === desiredSync.needed ||
    m.zoneProblem !== null ||
    isZoneStrict(k.settings, registry)
  )
    noteZones(k, turn, m, registry, lost);
  const anyLost = registry.syncMembers.some(lost);
  if (!anyLost) watchShutdowns(k, turn, registry, observation);
  const before = m.unchangedInputs;
  if (
    !anyLost &&
    before?.observation === observation &&
    before.registry === registry &&
    before.desiredSync === desiredSync
  )
    return;
  const available = targetSyncState(syncStateOf(registry), desiredSync, {
    streams: (name) =>
      mayJoin(k, m, registry, name) &&
      namesStreaming(k).has(name) &&
      keepsUp(observation, name) &&
      !lost(name) &&
      !mayHaveMissedBranch(k, name) &&
      (!isOnEarlierTimeline(k, name) || flushedBy(k, m.establishedLsn).has(name)) &&
      !deniesStream(k, turn, name),
    lost,
    registered: (name) => registry.nodes.some((node) => node.name === name),
  });
  const desired = keepAbsentMembers(
    k,
    m,
    registry,
    desiredSync,
    withoutLagging(m, observation, registry, available),
  );
  if (!managed && desired.needed < desired.wished && isSettingUp(k, turn, m, observation, desiredSync))
    return;
  if (
    !managed &&
    desired.wished === 0 &&
    registry.syncWished === 0 &&
    registry.syncWish === desired.desiredSync
  )
    return;
  const step = nextSyncStep(syncStateOf(registry), desired, spansZones(registry));
  if (step === null && !anyLost) m.unchangedInputs = { observation, registry, desiredSync };
  if (step === null || !m.filesWork || !due(k, turn, m.changeAfter)) return;
  // Strict mode applies from the moment that sync is desired, and witnesses may establish that at once (S6).
  const beginsStrictly = registry.syncWished === 0 && step.target.wished > 0 && neverCommitsAlone(k);
  startSyncChange(k, turn, m, beginsStrictly ? { ...step, path: 'under-hold' } : step);
  stepSyncChange(k, turn, m, desiredSync);
}

/**
 * Stops counting a disputed name at once, because the cluster state may take long to follow. A change in any
 * phase but `establish` is under the commit hold, or about to set the names itself. True while that is pending.
 */
function dropDisputedNames(k: Keeper, turn: Turn, m: Master, observation: Observation): boolean {
  if (m.disputed.size === 0 || !isManaged(k.registry) || !m.filesWork) return false;
  if (m.change !== null && m.change.phase !== 'establish') return false;
  const names = withoutDisputed(k, observation.names);
  if (names === observation.names) return false;
  takeAsDesiredSync(k, turn, m, observation);
  send(k, turn, ownLink(k), { kind: 'set-names', names });
  return true;
}

/**
 * While a cluster is being registered, the operator's setting is left alone: for T, and then as long as a
 * desired standby streams that is registered but not yet a voter. After that a missing standby counts as
 * lost, because commits must not wait for ever.
 */
function isSettingUp(
  k: Keeper,
  turn: Turn,
  m: Master,
  observation: Observation,
  desiredSync: DesiredSync,
): boolean {
  if (!due(k, turn, m.since + failoverTimeMs(k.settings))) return true;
  const parsed = parseStandbyNames(desiredSync.text);
  const names = parsed.kind === 'parsed' ? parsed.value.names : [];
  return observation.replication.some(
    (row) =>
      names.some((name) => isSameName(name, row.name)) &&
      !isVoter(k, row.name) &&
      voterNamed(k, row.name) !== undefined,
  );
}

/**
 * Only a voter may join R: an election holds voters only, and would wait in vain for any other member. A node
 * that has left R to be replaced stays out. Each cluster state that readmitted it would be missing on the
 * witnesses for a moment, and without them the node cannot leave the voters.
 */
function mayJoin(k: Keeper, m: Master, registry: Registry, name: string): boolean {
  const voter = votersOf(k).find((one) => one.name === name);
  if (voter === undefined || !isReplaced(registry, name)) return voter !== undefined;
  // The node cannot leave until the other voters are a majority that votes and receives writes, which may
  // take long. Meanwhile it may join R, or commits would not wait for a standby that is available.
  const others = votersOf(k).filter((one) => one !== voter);
  const flushed = flushedBy(k, m.establishedLsn);
  const held = heldVoters(k).filter((one) => one !== voter);
  const getRows = held.filter((one) => one.kind === 'witness' || flushed.has(one.name));
  return getRows.length < majorityOf(others);
}

/**
 * True if the server that is to be replaced still streams, and no other server does under its name. It stays
 * in R until it can leave the voters, or commits would not wait for a standby that is available.
 */
function isStillHere(k: Keeper, observation: Observation, name: string): boolean {
  const link = linkOf(k, name);
  const self = voterNamed(k, k.settings.name);
  if (link?.session !== 'open' || link.observation === null || self === undefined) return false;
  return (
    streamsFrom(link.observation, self) &&
    observation.replication.filter((row) => row.name === name).length === 1
  );
}

/**
 * True if a standby shows no WAL receiver. After its restart, pg_stat_replication may still list its old
 * connection. That entry would make it a member of R, and the next election would have to wait for it.
 */
function deniesStream(k: Keeper, turn: Turn, name: string): boolean {
  const link = linkOf(k, name);
  if (link?.session !== 'open') return false;
  if (seenSince(link, link.openedAt) && (link.observation === null || hasStream(link.observation)))
    return false;
  observe(k, turn, link, 250);
  return true;
}

/**
 * Sets synchronous_standby_names to match the cluster state, for example after an interrupted change. A value
 * from an operator's ALTER SYSTEM becomes the desired configuration.
 */
function restoreNames(
  k: Keeper,
  turn: Turn,
  m: Master,
  observation: Observation,
  registry: Registry,
  desiredSync: DesiredSync,
): boolean {
  const expected = namesForSyncState(registry, desiredSync.method, k);
  if (observation.names === expected && (!k.namesInDoubt || expected === holdNames)) {
    // With sync off, the setting belongs to the operator again, as if sync had never been on.
    m.appliedNames = isManaged(registry) ? expected : null;
    return false;
  }
  takeAsDesiredSync(k, turn, m, observation);
  if (m.appliedNames === expected && observation.names !== expected && isOverrideLost(m, observation))
    note(k, turn, 'sync-setting-lost', { names: expected });
  m.appliedNames = expected;
  const sent = send(k, turn, ownLink(k), { kind: 'set-names', names: expected });
  if (sent) ownLink(k).observedAt = Number.NEGATIVE_INFINITY;
  return sent;
}

/** Cached, because every step needs the result and it rarely changes. */
function resolved(
  k: Keeper,
  m: Master,
  text: string,
  registry: Registry,
): ReturnType<typeof resolveDesiredSync> {
  const { nodes } = registry;
  if (m.resolved?.text !== text || m.resolved.nodes !== nodes)
    m.resolved = { text, nodes, desiredSync: resolveDesiredSync(text, k.settings.name, m.oldMaster, nodes) };
  return m.resolved.desiredSync;
}

/**
 * The desired configuration, resolved for this master. Null while it is unknown, and if it names no node and
 * none was in force before (foreign-names.ts).
 */
function desiredSyncOf(k: Keeper, turn: Turn, m: Master, registry: Registry): DesiredSync | null {
  if (m.desiredSyncText === null) return null;
  // As with auto_sync = on, sync begins when a standby votes.
  if (m.hasDefaultList && !isManaged(registry) && !hasVotingStandby(registry))
    return { ...noDesiredSync, text: m.desiredSyncText };
  const desiredSync = resolved(k, m, m.desiredSyncText, registry);
  if (desiredSync.kind === 'desired-sync' && !namesNobody(desiredSync)) return desiredSync;
  const kept = resolveDesiredSync(registry.syncWish, k.settings.name, m.oldMaster, registry.nodes);
  const isKept = kept.kind === 'desired-sync' && kept.members.length > 0;
  // Every node that the setting named was removed. Sync is then off, and any node may become master. In strict
  // mode commits wait for a new standby instead.
  if (desiredSync.kind === 'desired-sync' && isManaged(registry) && !isKept)
    return neverCommitsAlone(k) ? desiredSync : { ...noDesiredSync, text: desiredSync.text };
  // The list of auto_sync has outlasted the last standby, as after a forced failover. It stands for nodes only, so it is
  // no list of foreign standbys, and no mistake of the operator.
  if (
    !isKept &&
    m.isLeftToAutoSync &&
    !m.isDesiredSyncAltered &&
    isAutoList(m.desiredSyncText) &&
    m.desiredSyncText === registry.syncWish
  )
    return neverCommitsAlone(k) ? null : { ...noDesiredSync, text: m.desiredSyncText };
  if (m.refusedDesiredSync !== m.desiredSyncText) {
    m.refusedDesiredSync = m.desiredSyncText;
    const why = desiredSync.kind === 'refused' ? desiredSync.why : 'it names no registered node';
    if (isKept || desiredSync.kind === 'refused')
      note(k, turn, 'sync-wish-refused', { wish: m.desiredSyncText, why, kept: registry.syncWish });
    else note(k, turn, 'sync-wish-unknown', { wish: m.desiredSyncText });
  }
  return isKept ? kept : null;
}

/**
 * Reports degraded or restored sync once the cluster state is established. No commit is released before that.
 */
function noteAsync(k: Keeper, turn: Turn, m: Master, registry: Registry): void {
  if (m.establishedVersion !== registry.version) return;
  const isAsync = registry.syncWished > 0 && registry.syncNeeded === 0 && registry.syncMembers.length > 0;
  if (isAsync === m.async || (isAsync && neverCommitsAlone(k))) return;
  m.async = isAsync;
  if (registry.syncWished === 0) return;
  if (isAsync) note(k, turn, 'went-async', { wished: registry.syncWished, alive: 0 });
  else note(k, turn, 'back-to-sync', { to: describeSync(syncStateOf(registry)) });
  const { name } = k.settings;
  const event = isAsync ? 'async' : 'sync';
  turn.effects.push({
    kind: 'run-hook',
    hook: 'async',
    event,
    oldMaster: null,
    newMaster: name,
    epoch: registry.epoch,
  });
}

export function ingestSync(k: Keeper, turn: Turn, m: Master, arrived: Arrived): void {
  if (arrived.voter !== k.settings.name) return;
  const { answer } = arrived;
  if (answer.kind === 'desired-sync') {
    m.filesWork = answer.readable;
    m.filesCheckedAt = arrived.sentAt;
    if (k.registry !== null) m.neededByZones = neededForTwoZones(k.registry, k.settings.name);
    if (answer.readable || m.desiredSyncText === null) ingestDesiredSync(k, turn, m, answer);
  }
  if (arrived.command.kind === 'set-names' && answer.kind !== 'busy' && isManaged(k.registry)) {
    const { names } = arrived.command;
    if (names !== null && names !== holdNames) m.appliedNames = names;
  }
  if (arrived.command.kind === 'set-names' && answer.kind !== 'busy') k.safeNames = arrived.command.names;
  const before = m.change;
  ingestSyncChange(k, turn, m, arrived);
  // The observation from before the change is stale.
  if (before !== null && m.change === null) observe(k, turn, ownLink(k), 0);
}
