/** The table pgkeeper.upgrade, and the events of a major upgrade. */
import type pg from 'pg';
import { type Changes, queryRows } from './cluster-settings.js';

export interface UpgradePlan {
  readonly newBin: string;
  /** Copy every standby, instead of linking its files. */
  readonly copy: boolean;
  /** The settings that every node has from its first start with the new version. */
  readonly changes: Changes;
  /** The command that prepares the present archive for the new version. */
  readonly keepArchive: string | null;
  readonly archives: boolean;
  /** The replicas that did not answer the check. Nobody waits for them. */
  readonly absent?: readonly string[];
  /** The check has passed, and the operator has agreed. */
  readonly isConfirmed?: boolean;
  /** The warnings of the check, which the command repeats at the end. */
  readonly warnings?: readonly string[];
}

export type PendingStep = 'prepare-archive' | 'verify-archive' | 'statistics';

export interface UpgradeRow {
  readonly id: string;
  readonly plan: UpgradePlan;
  /** Null in the old cluster. */
  readonly pending: readonly PendingStep[] | null;
  readonly problem: string | null;
}

export async function readUpgrade(client: pg.Client): Promise<UpgradeRow | null> {
  return (
    (await queryRows<UpgradeRow>(client, 'select id, plan, pending, problem from pgkeeper.upgrade'))[0] ??
    null
  );
}

/** The standbys may be down or being copied, so no write waits for them. */
export async function commitLocally(client: pg.Client): Promise<void> {
  await queryRows(client, 'set synchronous_commit = local');
}

/** Replaces the row that an interrupted command may have left. */
export async function storeUpgrade(client: pg.Client, id: string, plan: UpgradePlan): Promise<void> {
  await queryRows(client, 'delete from pgkeeper.upgrade');
  await queryRows(client, 'insert into pgkeeper.upgrade (id, plan) values ($1, $2)', [
    id,
    JSON.stringify(plan),
  ]);
}

export async function forgetUpgrade(client: pg.Client, id: string): Promise<void> {
  await queryRows(client, 'delete from pgkeeper.upgrade where id = $1', [id]);
}

export async function completeStep(client: pg.Client, id: string, step: PendingStep): Promise<void> {
  const sql = `update pgkeeper.upgrade set pending = array_remove(pending, $2),
    problem = case when $2 = 'statistics' then problem end where id = $1`;
  await queryRows(client, sql, [id, step]);
}

/** Null makes the master's worker try the failed step again at once. */
export async function storeProblem(client: pg.Client, id: string, problem: string | null): Promise<void> {
  await queryRows(client, 'update pgkeeper.upgrade set problem = $2 where id = $1', [id, problem]);
}

export async function replacePlan(client: pg.Client, id: string, plan: UpgradePlan): Promise<void> {
  await queryRows(client, 'update pgkeeper.upgrade set plan = $2 where id = $1', [id, JSON.stringify(plan)]);
}

type NoticeCode = 'upgrade-warning' | 'upgrade-step-failed';

export type UpgradeEventCode = 'upgraded' | 'upgrade-aborted' | 'upgrade-statistics-failed' | NoticeCode;

export interface UpgradeEvent {
  readonly code: UpgradeEventCode;
  readonly sentence: string;
  readonly details: Readonly<Record<string, unknown>>;
}

/** Writes each code once for one upgrade. */
export async function recordEvent(
  client: pg.Client,
  id: string,
  node: string,
  { code, sentence, details }: UpgradeEvent,
): Promise<void> {
  const sql = `insert into pgkeeper.events (epoch, node, code, sentence, details)
    select epoch, $2, $3, $4, $5 from pgkeeper.cluster_state
    where not exists (select from pgkeeper.events where code = $3 and details ->> 'upgrade' = $1)`;
  await queryRows(client, sql, [id, node, code, sentence, JSON.stringify({ ...details, upgrade: id })]);
}

/** The system identifiers that the cluster had before its major upgrades, as far as the event log goes back. */
export async function readFormerIdentifiers(client: pg.Client): Promise<readonly string[]> {
  const sql = `select details ->> 'formerIdentifier' as identifier from pgkeeper.events
    where code = 'upgraded' and details ? 'formerIdentifier' order by id`;
  return (await queryRows<{ identifier: string }>(client, sql)).map(({ identifier }) => identifier);
}

/** Writes each text once for one node and upgrade. */
export async function recordNotice(
  client: pg.Client,
  id: string,
  node: string,
  code: NoticeCode,
  text: string,
): Promise<void> {
  const sql = `insert into pgkeeper.events (epoch, node, code, sentence, details)
    select epoch, $2, $3, $4, $5 from pgkeeper.cluster_state
    where not exists (select from pgkeeper.events where code = $3 and sentence = $4 and details ->> 'upgrade' = $1)`;
  await queryRows(client, sql, [
    id,
    node,
    code,
    `on ${node}: ${text}`,
    JSON.stringify({ node, upgrade: id }),
  ]);
}

export function readUpgradeEvents(client: pg.Client, id: string): Promise<readonly UpgradeEvent[]> {
  const sql = `select code, sentence, details from pgkeeper.events
    where code like 'upgrade%' and details ->> 'upgrade' = $1 order by id`;
  return queryRows<UpgradeEvent>(client, sql, [id]);
}
