/**
 * How `pgkeeper rebuild` asks a worker what its copy would do. That node's server may be down, so the question is the
 * application_name of a session on the master. The worker answers there, as in restart-request.ts.
 */
import { randomBytes } from 'node:crypto';
import type pg from 'pg';
import { pollUntil } from '../../poll-until.js';
import { queryRows } from '../registry/cluster-settings.js';
import { mayRestartSql, type RestartAnswer, readAnswer } from './restart-request.js';

/** What becomes of the old data. `rebuild --json` prints it. */
const oldDataPlans = ['kept', 'removed-after', 'removed-first'] as const;

export interface RebuildPreview {
  readonly oldData: (typeof oldDataPlans)[number];
  /** Why they are removed first, or ''. */
  readonly why: string;
}

/** $1 is the node. Its name may not fit into application_name. */
const prefixSql = `'pgkeeper rebuild ' || left(encode(sha256(convert_to($1::text, 'UTF8')), 'hex'), 16) || ' '`;

/** The tokens of the open questions for the node $1. */
const previewTokensSql = `array(select right(a.application_name, 16) from pg_stat_activity a
  where a.application_name ~ ('^' || ${prefixSql} || '[0-9a-f]{16}$') and ${mayRestartSql('a.usesysid')})`;

/** Null if the worker does not answer in time. */
export async function askForPreview(
  client: pg.Client,
  node: string,
  timeoutMs: number,
): Promise<RestartAnswer | null> {
  const token = randomBytes(8).toString('hex');
  await queryRows(client, `select set_config('application_name', ${prefixSql} || $2, false)`, [node, token]);
  const answer = await pollUntil({ everyMs: 200, timeoutMs }, () => readAnswer(client, token));
  await queryRows(client, 'reset application_name');
  return answer;
}

export const formatPreview = ({ oldData, why }: RebuildPreview): string => `${oldData} ${why}`;

/** Null if the master hides the detail, as with track_activities = off. */
export function parsePreview(detail: string): RebuildPreview | null {
  const oldData = oldDataPlans.find((plan) => detail.startsWith(plan));
  return oldData === undefined ? null : { oldData, why: detail.slice(oldData.length).trim() };
}

export interface RebuildWork {
  readonly isRequested: boolean;
  readonly previewTokens: readonly string[];
}

/** The worker's poll. Throws on a standby. */
export async function readRebuildWork(client: pg.Client, node: string): Promise<RebuildWork> {
  const sql = `select ${previewTokensSql} as "previewTokens",
    exists (select from pgkeeper.rebuilds where name = $1 and state in ('asked', 'running')) as "isRequested"
    where not pg_is_in_recovery()`;
  const [row] = await queryRows<RebuildWork>(client, sql, [node]);
  if (row === undefined) throw new Error('that server is no longer the master');
  return row;
}
