/**
 * How commands learn of the room for WAL on a node, which SQL cannot show. While its worker has something to
 * report, it keeps a session on the local server, whose last statement has the facts as a comment.
 */
import type pg from 'pg';
import { queryWithTimeout } from '../client/connect.js';
import { isWorkerSql } from '../client/worker-role.js';

export interface WalSpace {
  readonly freeBytes: number;
  /** The room, and the WAL that is there already. */
  readonly capacityBytes: number;
  /** Set while the room is short and the worker can free none. The kind is a WalHolder's, or 'none'. */
  readonly obstacle: { readonly kind: string; readonly name: string } | null;
  /** The slots that the worker has given up, and that hold no WAL yet. */
  readonly givenUp: readonly string[];
}

export const spaceSession = 'pgkeeper room';

/** Slot names have only letters, digits and underscores. */
export async function publishFreeSpace(client: pg.Client, space: WalSpace, timeoutMs: number): Promise<void> {
  const { freeBytes, capacityBytes, obstacle, givenUp } = space;
  const facts = [freeBytes, capacityBytes, `${obstacle?.kind ?? ''}:${obstacle?.name ?? ''}`, ...givenUp];
  await queryWithTimeout(client, `select -- ${facts.join(' ').replace(/[^\w :-]/g, '')} `, [], timeoutMs);
}

/** Selects the statement, or null. It takes the newest session, because a broken one may linger. */
export const spaceNoticeSql = `(select a.query from pg_stat_activity a
    where a.application_name = '${spaceSession}' and a.query like 'select -- %' and ${isWorkerSql}
    order by a.backend_start desc limit 1)`;

/** track_activity_query_size may have cut the last name, so each name ends with a space. */
export function parseSpaceNotice(statement: string | null): WalSpace | null {
  const found = /^select -- (\d+) (\d+) ([\w-]*):(\w*) ((?:\w+ )*)/.exec(statement ?? '');
  if (found === null) return null;
  const [, space, capacity, kind = '', name = '', names = ''] = found;
  return {
    freeBytes: Number(space),
    capacityBytes: Number(capacity),
    obstacle: kind === '' ? null : { kind, name },
    givenUp: names.split(' ').slice(0, -1),
  };
}
