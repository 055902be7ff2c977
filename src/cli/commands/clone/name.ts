/** `pgkeeper clone`: refuses a node name under which the copy would be mistaken for another server. */
import type pg from 'pg';
import { withSession } from '../../../cluster/connection/session.js';
import { leadsHere } from '../../../cluster/connection/this-host.js';
import { withKeywords } from '../../../core/formats/conninfo.js';
import { parseTarget } from '../../../postgres/client/connect.js';
import type { CommandFailure } from '../../../terminal/exit-codes.js';
import { refused } from '../../../terminal/exit-codes.js';

const countsSql = `
select c.master as name, n.conninfo, c.master = $1 as is_master
from pgkeeper.cluster_state c left join pgkeeper.node_info n on n.name = c.master
where (c.nodes || c.voters) @> jsonb_build_array(jsonb_build_object('name', $1::text))`;

/**
 * Refuses to copy a standby under a registered name while there is no master. A node is trusted by its name
 * to have what it confirmed: commits, and the cluster states that say who has them. The copied standby may
 * lack both, and its own cluster state does not show that. The two could then elect one of themselves, and
 * lose commits without an operator's consent. Returns null if there is no objection.
 */
export async function falseNameProblem(standby: pg.Client, name: string): Promise<CommandFailure | null> {
  const found = await standby
    .query<{ name: string; conninfo: string | null; is_master: boolean }>(countsSql, [name])
    .catch(() => null);
  const master = found?.rows[0];
  // No row is found if there is no registry, or if this role may not read it.
  if (master === undefined || (master.conninfo !== null && (await takesWrites(master.conninfo)))) return null;
  const what = master.is_master ? 'was the last master' : 'is a node';
  return refused(
    `${name} ${what}, and there is no master now: a copy of a standby may lack what ${name} had`,
    [
      'Promote a node first: pgkeeper failover shows beforehand what could be lost. Then clone again.',
      'Or give the copy a name that is not in use, with --name.',
    ],
  );
}

/** Where the new server will be. */
interface Place {
  readonly port: string | undefined;
  /** The value of --conninfo: how the other nodes reach it. */
  readonly conninfo: string | undefined;
}

/**
 * Refuses the name of a node that is registered at another address. The copy's acknowledgements would count
 * for that node, which may only be down and come back without those commits. Returns null if the name is
 * free, or if the copy replaces that very node.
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
  const place = parseTarget(registered);
  const given = conninfo === undefined ? null : parseTarget(conninfo);
  if (given?.host === place.host && given.port === place.port) return null;
  const isSamePort = port === undefined || Number(port) === place.port;
  if (isSamePort && (await leadsHere(place.host)) !== false) return null;
  return refused(`${name} is a node at ${place.host}:${place.port}, and this copy would be elsewhere`, [
    'Give the copy a name that is not in use, with --name, and remove the old node later: pgkeeper del-node.',
    `If that is an address of this host, add --conninfo '${withKeywords(registered, { password: null })}'`,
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
