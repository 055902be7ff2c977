/**
 * How `pgkeeper restart`, `stop`, `start`, `upgrade` and `test-page` talk to the worker of a node. A standby cannot write, so a request is a session on
 * that node's server, with the request as its application_name. It ends with the command or with the restart,
 * and can therefore never be carried out later. The worker answers with a session of its own.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { queryWithTimeout, withClient } from '../client/connect.js';
import { isWorkerSql } from '../client/worker-role.js';

const requestKinds = [
  'probe',
  'standby',
  'master',
  'probe-stop',
  'stop',
  'stop-resume',
  'start',
  'upgrade-check',
  'upgrade-begin',
  'upgrade-join',
  'test-page',
] as const;

export interface RestartRequest {
  /**
   * `standby` and `master` ask for a restart, if the server still has that role. `stop` and `stop-resume` ask
   * for a stop until `start`; after `stop-resume` the master then ends the pause. Probes ask only for an answer.
   * The token of an `upgrade-` request is the id in pgkeeper.upgrade.
   */
  readonly kind: (typeof requestKinds)[number];
  /** Hexadecimal digits that tie the answer to the request. */
  readonly token: string;
}

export interface RestartAnswer {
  readonly verdict: 'ready' | 'refused' | 'failed';
  readonly detail: string;
}

/** Begins the token of a probe that no request follows. */
export const inquiryMark = '00000000';
/** The detail of a probe that has found no fault. */
export const verifiedDetail = 'verified';

type RemarkLevel = 'warning' | 'note';

export function readyWith(level: RemarkLevel, remark: string): RestartAnswer {
  return { verdict: 'ready', detail: `${level}: ${remark}` };
}

export function remarkOf({ detail }: RestartAnswer, level: RemarkLevel): readonly string[] {
  return detail.startsWith(`${level}: `) ? [detail.slice(level.length + 2)] : [];
}

const timeoutMs = 3000;
/** How long an answer stays visible. The command polls several times a second. */
const answerShownMs = 3000;
const requestPattern = `^pgkeeper restart (${requestKinds.join('|')}) ([0-9a-f]+)$`;

/** Whoever may request a switchover may request a restart. `role` is an SQL expression. */
export const mayRestartSql = (role: string): string =>
  `has_function_privilege(${role}, to_regprocedure('pgkeeper.switchover(text)')::oid, 'execute')`;

/** The request stands until this session ends or gets another name. */
export async function sendRequest(client: pg.Client, { kind, token }: RestartRequest): Promise<void> {
  const name = `pgkeeper restart ${kind} ${token}`;
  await queryWithTimeout(client, `select set_config('application_name', $1, false)`, [name], timeoutMs);
}

/** Any role can choose any application_name, so the session's role is checked. */
export async function readRequests(client: pg.Client): Promise<readonly RestartRequest[]> {
  const sql = `select m[1] as kind, m[2] as token
    from pg_stat_activity a, regexp_match(a.application_name, '${requestPattern}') m
    where m is not null and ${mayRestartSql('a.usesysid')}`;
  return (await queryWithTimeout(client, sql, [], timeoutMs)).rows as RestartRequest[];
}

/** The detail does not fit into application_name. It is a comment in the session's last statement. */
export function showAnswer(conninfo: string, token: string, answer: RestartAnswer): Promise<void> {
  const applicationName = `pgkeeper restart ${answer.verdict} ${token}`;
  return withClient(conninfo, { applicationName, connectTimeoutMs: timeoutMs }, async (client) => {
    const line = answer.detail.replace(/[\s\p{Cc}]+/gu, ' ');
    await queryWithTimeout(client, `select -- ${line}`, [], timeoutMs);
    await delay(answerShownMs);
  });
}

export async function readAnswer(client: pg.Client, token: string): Promise<RestartAnswer | null> {
  const sql = `select split_part(a.application_name, ' ', 3) as verdict,
      coalesce(substring(a.query from '^select -- (.*)$'), 'see the log of that worker') as detail
    from pg_stat_activity a
    where a.application_name ~ ('^pgkeeper restart (ready|refused|failed) ' || $1 || '$') and ${isWorkerSql}
      and (a.query like 'select --%' or a.state = 'disabled')`;
  const { rows } = await queryWithTimeout(client, sql, [token], timeoutMs);
  return (rows[0] as RestartAnswer | undefined) ?? null;
}
