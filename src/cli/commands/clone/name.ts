/** `pgkeeper clone`: under which names a copy would pass for another server. */
import type pg from 'pg';
import { withKeywords } from '../../../core/formats/conninfo.js';
import { targetOf } from '../../../postgres/connect.js';
import { withSession } from '../../connection/session.js';
import { leadsHere } from '../../connection/this-host.js';
import type { CommandFailure } from '../../terminal/exit-codes.js';
import { refused } from './target.js';

const countsSql = `
select c.master as name, n.conninfo, c.master = $1 as is_master
from pgkeeper.cluster_state c left join pgkeeper.node_info n on n.name = c.master
where (c.nodes || c.voters) @> jsonb_build_array(jsonb_build_object('name', $1::text))`;

/**
 * A node counts by its name as having what it has confirmed: commits, and the rows that say who has them. A standby that is copied may lack both,
 * and its own row does not tell; with the master gone the two would elect one of them, and commits be lost without anybody having accepted that.
 * Null = nothing against it.
 */
export async function falseNameProblem(standby: pg.Client, name: string): Promise<CommandFailure | null> {
  const found = await standby
    .query<{ name: string; conninfo: string | null; is_master: boolean }>(countsSql, [name])
    .catch(() => null);
  const master = found?.rows[0];
  // No registry, or one that this role may not read.
  if (master === undefined || (master.conninfo !== null && (await takesWrites(master.conninfo)))) return null;
  const what = master.is_master ? 'was the last master' : 'is a node';
  return refused(
    `${name} ${what}, and there is no master now: a copy of a standby may lack what ${name} had`,
    [
      'Make a node master first: pgkeeper failover says beforehand what could be lost. Then clone again.',
      'Or give the copy a name that is not in use, with --name.',
    ],
  );
}

/** Where the new server will be. */
interface Place {
  readonly port: string | undefined;
  /** How others reach it, as the command line says. */
  readonly conninfo: string | undefined;
}

/**
 * What a copy acknowledges counts for the node whose name it has. That one may be away only, and come back without it. Null = the name is free,
 * or it is that node, made anew.
 */
export async function takenNameProblem(
  source: pg.Client,
  name: string,
  { port, conninfo }: Place,
): Promise<CommandFailure | null> {
  const found = await source
    .query<{ conninfo: string }>('select conninfo from pgkeeper.node_info where name = $1', [name])
    .catch(() => null);
  const registered = found?.rows[0]?.conninfo;
  if (registered === undefined) return null;
  const place = targetOf(registered);
  const said = conninfo === undefined ? null : targetOf(conninfo);
  if (said?.host === place.host && said.port === place.port) return null;
  const isSamePort = port === undefined || Number(port) === place.port;
  if (isSamePort && (await leadsHere(place.host)) !== false) return null;
  return refused(`${name} is a node at ${place.host}:${place.port}, and this copy would be elsewhere`, [
    'Give the copy a name that is not in use, with --name, and remove the old node later: pgkeeper del-node.',
    `If that address does lead here, say so: --conninfo '${withKeywords(registered, { password: null })}'`,
  ]);
}

async function takesWrites(conninfo: string): Promise<boolean> {
  try {
    await withSession(withKeywords(conninfo, { target_session_attrs: 'primary' }), async () => undefined);
    return true;
  } catch {
    return false;
  }
}
