/** Polls one server on an open session: its role, the workers' sessions on it, and its settings. */

import type pg from 'pg';
import { gateGuardsSql } from '../../core/formats/restore-command.js';
import { isManualPromotion } from '../../core/history/ranking.js';
import { areTwoNodes, handOverName } from '../../core/lease/two-nodes.js';
import type { WitnessKey } from '../../core/model/effects.js';
import type { Observation } from '../../core/model/types.js';
import { backstopFor, queryWithTimeout, usesWalSender } from '../../postgres/client/connect.js';
import {
  configuredStandbyNamesSql,
  fileSettingNameSql,
  isConfiguredStandbyNamesSql,
  mayReadFileSettingsSql,
} from '../../postgres/client/file-settings.js';
import { isMonitorSql, isWorkerSessionSql, isWorkerSql } from '../../postgres/client/worker-role.js';
import {
  type Durability,
  durabilityNoticeSql,
  parseDurability,
} from '../../postgres/reports/durability-notice.js';
import {
  type MissingPool,
  missingPoolsSql,
  parseMissingPools,
} from '../../postgres/reports/missing-pools.js';
import {
  type PasswordReport,
  parsePasswordReport,
  passwordReportSql,
} from '../../postgres/reports/password-report.js';
import {
  parseUnapplied,
  type Unapplied,
  type UnappliedComments,
  unappliedSql,
} from '../../postgres/reports/run-report.js';
import { parseSpaceNotice, spaceNoticeSql, type WalSpace } from '../../postgres/reports/space-notice.js';
import {
  parseStartFailure,
  type StartFailure,
  startFailuresSql,
} from '../../postgres/reports/start-failure.js';
import { parseStreamingError, streamingErrorSql } from '../../postgres/reports/streaming-error.js';
import {
  parseWorkerReport,
  type WorkerReport,
  workerReportSql,
} from '../../postgres/reports/worker-report.js';
import { type ZoneMode, zoneModeSql } from '../../postgres/reports/zone-notice.js';
import { archiverStateSql } from '../../postgres/upkeep/archiver.js';
import { overloadedSql } from '../../postgres/voting/overload-lock.js';
import { observeBy } from '../../postgres/voting/poll.js';
import { isVoteLockSql } from '../../postgres/voting/vote-lock.js';
import { signalLockKeys } from '../../postgres/voting/votes.js';
import {
  type Neighbours,
  neighboursSql,
  neighboursValues,
  type WitnessRow,
  witnessObservation,
  witnessSql,
  witnessTableSql,
  witnessValues,
} from '../../postgres/voting/witness.js';
import {
  parseShownSettings,
  type ShownSettings,
  shownNameSql,
} from '../../postgres/voting/worker-settings.js';
import { preloadSetting } from '../../process/gate-library.js';
import { type LostLines, lostLinesOf, readServerLines } from '../../settings/lost-lines/on-server.js';
import { visibleSettingSql } from '../../settings/server-source.js';
import { definitions } from '../../settings/settings.js';
import { parseState, type WorkerState } from '../../text/worker-state.js';
import { type ObstacleFacts, obstacleFactsSql } from './obstacle-facts.js';
import { type ResourceUse, resourceUseSql } from './resource-use.js';
import { type ExhaustedIds, exhaustedIdsSql } from './transaction-ids.js';
import { type WaitingCommit, waitingCommitsSql } from './waiting-commits.js';

/** A worker, as seen in pg_stat_activity. */
export interface WorkerSession {
  readonly node: string;
  readonly state: WorkerState;
  /** The time since its last statement on this server. */
  readonly silentMs: number;
  /** The age of the session. */
  readonly ageMs?: number;
}

/** A row of node_info joined with node_state, as read on one server. */
export interface RegisteredNode {
  readonly name: string;
  readonly seqno: number;
  readonly is_master: boolean;
  readonly is_nextmaster: boolean;
  readonly is_sync: boolean;
  readonly state: string | null;
  readonly since: string | null;
}

export interface Answered {
  readonly kind: 'answered';
  readonly observation: Observation;
  /** The server had no free connection, so this poll used a WAL sender. */
  readonly isFull?: boolean;
  /** For a witness: its other users. */
  readonly neighbours?: Neighbours;
  readonly registered: readonly RegisteredNode[];
  readonly workers: readonly WorkerSession[];
  /** Name of the node whose worker holds this server's vote. */
  readonly voteHolder: string | null;
  /** The worker of a pair's master has left its hand-over here (core/resignation.ts). */
  readonly hasHandOver?: boolean;
  readonly obstacleFacts: ObstacleFacts;
  readonly serverVersion: number;
  /** The server's clock minus this host's, accurate to roundTripMs / 2. */
  readonly clockOffsetMs: number;
  readonly roundTripMs: number;
  /** On a standby: age of the last transaction it has replayed. */
  readonly replayedAgeMs: number | null;
  /** The server's pg_keeper.* settings. The worker's flags and environment may override them. */
  readonly keeperSettings: Readonly<Record<string, string | null>>;
  /** The settings that the worker reports. Null without a worker. */
  readonly workerSettings: ShownSettings | null;
  /** What the worker reports. Null without a worker, and if it uses the defaults. */
  readonly durability?: Durability | null;
  /** Null without a worker, and while zones are not in use. */
  readonly zoneMode?: ZoneMode | null;
  /** synchronous_standby_names in the operator's files; null = none. Read on a master or with zones, if the role may. */
  readonly configuredNames?: string | null | undefined;
  /** postgresql.auto.conf sets synchronous_standby_names. Read together with `configuredNames`. */
  readonly hasAlteredNames?: boolean | undefined;
  /** Names of the sessions by which workers report a stalled or full disk (postgres/reports/disk-notices.ts). */
  readonly diskNotices?: readonly string[];
  /** The same for the server's program and unit (postgres/reports/host-notices.ts). */
  readonly hostNotices?: readonly string[];
  /** What the workers of other servers report here. */
  readonly startFailures?: readonly StartFailure[];
  /** The workers that report an overload of their master or, in any other role, a lack of CPU time. */
  readonly overloaded?: readonly Omit<WorkerSession, 'silentMs'>[];
  /**
   * Why this standby does not stream, as its worker reports it: one line, without passwords or control characters.
   * Null without a worker, and until the worker has found an error. The worker
   * withdraws it a few seconds after the stream is back.
   */
  readonly streamingError?: string | null;
  /** What the trial logins of this server's worker have found. */
  readonly logins?: WorkerReport;
  /** Null unless a password change is open on this server's host. */
  readonly passwordChange?: PasswordReport | 'no-details' | null;
  /** What `pgkeeper run` was given on this node, and has not applied. */
  readonly unapplied?: readonly Unapplied[];
  readonly missingPools?: readonly MissingPool[];
  /** Null while the worker has nothing to report on the room for WAL. */
  readonly walSpace?: WalSpace | null;
  /** The settings whose new values need a restart of the server. */
  readonly pendingRestart?: readonly string[];
  /** Read only if the worker reports a loss, or if a new list of libraries waits for a restart. */
  readonly lostLines?: LostLines | null | undefined;
  /** The loaded commit gate's version. Null without the gate. */
  readonly gateVersion?: number | null;
  /** `command` is restore_command, and may hold a secret. */
  readonly restore?: { readonly command: string; readonly gateGuards: boolean };
  readonly hasLogicalSlots?: boolean;
  /** Null unless this server is meant to archive now. `failsOn` is the segment of its last attempt, if that failed. */
  readonly archiver?: { readonly failsOn: string | null; readonly isSuspended: boolean } | null;
  /** sync_state of pg_stat_replication, by application_name. */
  readonly syncStates?: ReadonlyMap<string, string | null>;
  readonly waitingCommits?: readonly WaitingCommit[];
  readonly exhaustedIds?: ExhaustedIds | null;
  readonly resources?: ResourceUse;
}

/** The CTEs let the server plan and read each view once, and not for each subquery. */
const detailsSql = (withRegistry: boolean) => `
with pg_stat_activity as materialized (select * from pg_catalog.pg_stat_activity),
  pg_settings as materialized (select name, setting, pending_restart from pg_catalog.pg_settings)
select current_setting('server_version_num')::int as server_version,
  extract(epoch from clock_timestamp()) * 1000 as clock_ms,
  case when pg_is_in_recovery() then extract(epoch from clock_timestamp() - pg_last_xact_replay_timestamp()) * 1000 end as replayed_age_ms,
  (select json_object_agg(n.name, nullif(${visibleSettingSql('n.name')}, ''))
   from unnest($1::text[]) as n(name)) as keeper_settings,
  ${shownNameSql} as worker_shows, ${durabilityNoticeSql} as durability_notice, ${zoneModeSql} as zone_mode,
  ${mayReadFileSettingsSql} as may_read_files,
  ${streamingErrorSql} as streaming_error, ${workerReportSql} as login_report, ${startFailuresSql} as start_failures,
  ${spaceNoticeSql} as room_notice, ${unappliedSql} as unapplied, ${overloadedSql} as overloaded, ${passwordReportSql} as password_report,
  ${missingPoolsSql} as missing_pools,
  array(select name from pg_settings where pending_restart order by name) as pending_restart,
  exists (select from pg_replication_slots where slot_type = 'logical') as has_logical_slots,
  case when current_setting('pg_keeper.gate_run', true) is not null
    then coalesce(current_setting('pg_keeper.gate_version', true), '1') end as gate_version,
  ${archiverStateSql} as archiver,
  json_build_object('command', current_setting('restore_command'), 'gateGuards', ${gateGuardsSql}) as restore,
  (select json_object_agg(coalesce(r.application_name, ''), r.sync_state) from pg_stat_replication r) as sync_states,
  ${waitingCommitsSql} as waiting_commits, ${exhaustedIdsSql} as exhausted_ids, ${resourceUseSql} as resources,
  (select json_agg(a.application_name) from pg_stat_activity a
   where a.application_name like 'pgkeeper disk %' and ${isMonitorSql}) as disk_notices,
  (select json_agg(a.application_name) from pg_stat_activity a
   where a.application_name like 'pgkeeper host %' and ${isMonitorSql}) as host_notices,
  (select json_agg(json_build_object('name', a.application_name, 'silentMs',
      extract(epoch from clock_timestamp() - coalesce(a.state_change, a.backend_start)) * 1000,
      'ageMs', extract(epoch from clock_timestamp() - a.backend_start) * 1000) order by a.backend_start)
   from pg_stat_activity a where a.application_name like 'pgk %' and ${isWorkerSql}) as workers,
  (select a.application_name from pg_locks l join pg_stat_activity a using (pid)
   where l.granted and l.mode = 'ExclusiveLock' and ${isVoteLockSql('$2')}
   order by ${isWorkerSessionSql} desc nulls last limit 1) as holder,
  $3::text is not null and exists (select from pg_locks l join pg_stat_activity a using (pid)
   where l.locktype = 'advisory' and l.granted and l.objsubid = 2 and l.classid || ' ' || l.objid = $3::text
     and ${isWorkerSessionSql}) as has_hand_over,
  ${obstacleFactsSql('$2')} as obstacle_facts,
  ${
    withRegistry
      ? `(select json_agg(json_build_object('name', n.name, 'seqno', n.seqno, 'is_master', n.is_master, 'is_nextmaster',
      n.is_nextmaster, 'is_sync', n.is_sync, 'state', s.state, 'since', s.since) order by n.seqno)
   from pgkeeper.node_info n left join pgkeeper.node_state s using (name)) as registered`
      : 'null::json as registered'
  }`;

export const settingNames = definitions.flatMap(({ name, aliases }) => [name, ...(aliases ?? [])]);

interface DetailsRow {
  readonly server_version: number;
  readonly clock_ms: string;
  readonly replayed_age_ms: string | null;
  readonly keeper_settings: Readonly<Record<string, string | null>>;
  readonly worker_shows: string | null;
  readonly durability_notice: string | null;
  readonly zone_mode: ZoneMode | null;
  readonly may_read_files: boolean;
  readonly streaming_error: string | null;
  readonly start_failures: readonly string[];
  readonly login_report: string | null;
  readonly unapplied: UnappliedComments;
  readonly missing_pools: string | null;
  readonly room_notice: string | null;
  readonly pending_restart: readonly string[];
  readonly gate_version: string | null;
  readonly restore: NonNullable<Answered['restore']>;
  readonly has_logical_slots: boolean;
  readonly archiver: NonNullable<Answered['archiver']> | null;
  readonly sync_states: Readonly<Record<string, string | null>> | null;
  readonly waiting_commits: readonly WaitingCommit[];
  readonly exhausted_ids: ExhaustedIds | null;
  readonly resources: ResourceUse;
  readonly disk_notices: readonly string[] | null;
  readonly password_report: string | null;
  readonly host_notices: readonly string[] | null;
  readonly workers:
    | readonly { readonly name: string; readonly silentMs: number; readonly ageMs: number }[]
    | null;
  readonly overloaded: readonly string[];
  readonly holder: string | null;
  readonly has_hand_over: boolean;
  readonly obstacle_facts: ObstacleFacts;
  readonly registered: readonly RegisteredNode[] | null;
}

const standbyNamesSql = `with f as materialized (select * from pg_file_settings)
  select (${configuredStandbyNamesSql('f')}) as names, exists (select from f
    where ${fileSettingNameSql} = 'synchronous_standby_names' and not (${isConfiguredStandbyNamesSql})) as is_altered`;

interface StandbyNamesRow {
  readonly names: string | null;
  readonly is_altered: boolean;
}

/** 'pgk STATE NAME', on a witness 'pgkw CLUSTER NAME', as voter-sessions.ts writes it. */
export function parseWorkerName(applicationName: string): Omit<WorkerSession, 'silentMs'> | null {
  const [, state, node] = /^pgkw? (\S+) (.+)$/s.exec(applicationName) ?? [];
  return state === undefined || node === undefined ? null : { node, state: parseState(state) };
}

async function observe(
  client: pg.Client,
  withRegistry: boolean,
  witness: WitnessKey | null,
  timeoutMs: number,
): Promise<Pick<Answered, 'observation' | 'neighbours'>> {
  if (witness === null) return { observation: await observeBy(client, 'pgkeeper', withRegistry, timeoutMs) };
  const known = await queryWithTimeout(client, witnessTableSql, [], timeoutMs);
  const hasState = (known.rows[0] as { readonly known: boolean }).known;
  const values = witnessValues('pgkeeper', witness, hasState);
  const { rows } = await queryWithTimeout(client, witnessSql(hasState), values, timeoutMs);
  const observation = witnessObservation(rows[0] as WitnessRow);
  const neighbours = await queryWithTimeout(
    client,
    neighboursSql(hasState),
    neighboursValues(witness),
    timeoutMs,
  );
  return { observation, neighbours: neighbours.rows[0] as Neighbours };
}

/** Polls one server on an open session. */
export async function pollServer(
  client: pg.Client,
  withRegistry: boolean,
  witness: WitnessKey | null,
  timeoutMs: number,
): Promise<Answered> {
  const ask = (text: string, values: readonly unknown[] = []) =>
    queryWithTimeout(client, text, values, timeoutMs);
  // Use one snapshot, so that cluster_state and the other tables agree.
  await ask(
    `begin isolation level repeatable read, read only; set local ${backstopFor(timeoutMs)};
     set local plan_cache_mode = force_generic_plan; savepoint observed`,
  );
  try {
    const seen = await observe(client, withRegistry, witness, timeoutMs);
    // Reading the fork point of such a server fails, and aborts the transaction, if this role may not read files.
    if (isManualPromotion(seen.observation)) await ask('rollback to observed');
    const poll = { ...(await readDetails(ask, seen, withRegistry, witness)), isFull: usesWalSender(client) };
    const mayHaveLost = poll.logins?.hasLostLines === true || poll.pendingRestart?.includes(preloadSetting);
    if (witness !== null || mayHaveLost !== true) return poll;
    // The server has answered, and `check` shows an error of this read.
    const lines = await readServerLines(client).catch(() => null);
    return {
      ...poll,
      lostLines: lines === null ? undefined : lostLinesOf(lines, poll.observation.nodeName ?? 'NAME'),
    };
  } finally {
    await ask('rollback').catch(() => undefined);
  }
}

type Ask = (text: string, values: readonly unknown[]) => Promise<pg.QueryResult>;

async function readDetails(
  ask: Ask,
  seen: Awaited<ReturnType<typeof observe>>,
  withRegistry: boolean,
  witness: WitnessKey | null,
): Promise<Answered> {
  const { registry } = seen.observation;
  const handOver =
    registry !== null && areTwoNodes(registry.voters)
      ? signalLockKeys({ witness: null }, 'resigned', handOverName(registry)).join(' ')
      : null;
  const sentAt = Date.now();
  const result = await ask(detailsSql(withRegistry), [
    settingNames,
    witness?.systemIdentifier ?? null,
    handOver,
  ]);
  const roundTripMs = Date.now() - sentAt;
  const details = result.rows[0] as DetailsRow;
  const isMaster = witness === null && !seen.observation.inRecovery;
  const readsFiles = (isMaster || details.zone_mode !== null) && details.may_read_files;
  const files = readsFiles ? ((await ask(standbyNamesSql, [])).rows[0] as StandbyNamesRow) : null;
  return {
    kind: 'answered',
    ...seen,
    registered: details.registered ?? [],
    workers: (details.workers ?? []).flatMap(({ name, ...times }) => {
      const worker = parseWorkerName(name);
      return worker === null ? [] : [{ ...worker, ...times }];
    }),
    voteHolder: details.holder === null ? null : (parseWorkerName(details.holder)?.node ?? details.holder),
    hasHandOver: details.has_hand_over,
    obstacleFacts: details.obstacle_facts,
    serverVersion: details.server_version,
    clockOffsetMs: Number(details.clock_ms) - (sentAt + roundTripMs / 2),
    roundTripMs,
    replayedAgeMs: details.replayed_age_ms === null ? null : Math.max(0, Number(details.replayed_age_ms)),
    keeperSettings: details.keeper_settings,
    workerSettings: parseShownSettings(details.worker_shows),
    durability: parseDurability(details.durability_notice),
    zoneMode: details.zone_mode,
    configuredNames: files?.names,
    hasAlteredNames: files?.is_altered,
    streamingError: parseStreamingError(details.streaming_error),
    startFailures: details.start_failures.map(parseStartFailure),
    logins: parseWorkerReport(details.login_report),
    passwordChange: parsePasswordReport(details.password_report),
    unapplied: parseUnapplied(details.unapplied),
    missingPools: parseMissingPools(details.missing_pools),
    walSpace: parseSpaceNotice(details.room_notice),
    pendingRestart: details.pending_restart,
    gateVersion: Number(details.gate_version) || null,
    hasLogicalSlots: details.has_logical_slots,
    archiver: details.archiver,
    restore: details.restore,
    diskNotices: details.disk_notices ?? [],
    hostNotices: details.host_notices ?? [],
    overloaded: details.overloaded.flatMap((name) => parseWorkerName(name) ?? []),
    waitingCommits: details.waiting_commits,
    resources: details.resources,
    exhaustedIds: details.exhausted_ids,
    syncStates: new Map(Object.entries(details.sync_states ?? {})),
  };
}
