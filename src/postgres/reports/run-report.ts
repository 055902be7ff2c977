/**
 * How commands learn what `pgkeeper run` was given and has not applied. For each topic it keeps a session on its
 * server, whose last statement has the reason as a comment. The comment is in base64, which passes every server encoding.
 */
import type pg from 'pg';
import { oneLine } from '../../text/one-line.js';
import { queryWithTimeout } from '../client/connect.js';
import { isWorkerSql } from '../client/worker-role.js';

/** What each topic is about. */
export const runTopics = {
  options: 'its options',
  settings: 'its settings file',
  rules: 'its file of client rules',
  password: 'its password file',
  certificate: 'its new certificate',
  authority: "the certificate of the cluster's CA",
  verification: 'the verification of certificates',
  objects: 'the SQL objects and grants of its release',
  zone: 'its zone',
  login: 'the login of its pools',
  pools: 'its list of pools',
} as const;

export type RunTopic = keyof typeof runTopics;

export interface Unapplied {
  readonly topic: RunTopic;
  readonly reason: string;
  readonly fix: string;
}

const prefix = 'pgkeeper unapplied ';
export const unappliedSession = (topic: RunTopic): string => prefix + topic;

const timeoutMs = 3000;

/** The fix comes first, because track_activity_query_size may cut the comment. */
export async function showUnapplied(client: pg.Client, { reason, fix }: Unapplied): Promise<void> {
  const comment = Buffer.from(`${fix}\n${reason}`).toString('base64');
  await queryWithTimeout(client, `select -- ${comment}`, [], timeoutMs);
}

export type UnappliedComments = Readonly<Partial<Record<RunTopic, string | null>>> | null;

/** Selects `UnappliedComments`. */
export const unappliedSql = `(select json_object_agg(substr(a.application_name, ${prefix.length + 1}),
      substring(a.query from '^select -- ([A-Za-z0-9+/=]+)$'))
    from pg_stat_activity a where a.application_name like '${prefix}%' and ${isWorkerSql})`;

/** With track_activities off, only the topics are known. */
export function parseUnapplied(comments: UnappliedComments): readonly Unapplied[] {
  return (Object.keys(runTopics) as RunTopic[]).flatMap((topic) => {
    const comment = comments?.[topic];
    if (comment === undefined) return [];
    const [fix = '', ...reason] = Buffer.from(comment ?? '', 'base64')
      .toString()
      .split('\n');
    return [{ topic, reason: oneLine(reason.join(' ')) || 'its log says why', fix: oneLine(fix) }];
  });
}
