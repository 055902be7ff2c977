/**
 * How commands learn why a server does not start. Its worker keeps a session on each other node, whose last statement
 * has the report as a comment, as in streaming-error.ts.
 */
import { oneLine } from '../../text/one-line.js';
import { isWorkerSql } from '../client/worker-role.js';

export const startFailureSession = 'pgkeeper start failure';

export interface StartFailure {
  readonly node: string;
  /** How to replace the data on that host. */
  readonly repair: string;
  readonly error: string;
  /** The node has no usable data. `repair` is then the whole fix. */
  readonly isEmpty?: boolean;
}

/** Begins the error of an empty node. */
const emptyMark = 'it is empty: ';

/** The error comes last, because track_activity_query_size may cut the comment. */
export function startFailureComment({ node, repair, error, isEmpty }: StartFailure): string {
  const lines = [node, repair, isEmpty === true ? emptyMark + error : error];
  return Buffer.from(lines.map((text) => oneLine(text)).join('\n')).toString('base64');
}

export const startFailuresSql = `array(select substring(a.query from 11) from pg_stat_activity a
  where a.application_name = '${startFailureSession}' and a.query like 'select -- %' and ${isWorkerSql} order by a.backend_start desc)`;

export function parseStartFailure(comment: string): StartFailure {
  const lines = Buffer.from(comment, 'base64').toString().split('\n');
  const [node = '', repair = '', error = ''] = lines.map((text) => oneLine(text));
  return { node, repair, error, isEmpty: error.startsWith(emptyMark) };
}
