/** `pgkeeper uninstall`: takes a node out of its cluster, and gives replication back to the operator. */

import { callSqlFunction } from '../../cluster/connection/call.js';
import { type Session, withSession } from '../../cluster/connection/session.js';
import { answered, nodeOf, pollCluster } from '../../cluster/polls/cluster-poll.js';
import { warnOfMissingPermit } from '../../cluster/requests/membership.js';
import { requireLease } from '../../cluster/requests/require-lease.js';
import { waitForVote } from '../../cluster/requests/vote-wait.js';
import { leadsNowhere } from '../../core/detection/following.js';
import { keywordOf, withKeywords } from '../../core/formats/conninfo.js';
import { slotPrefix } from '../../core/formats/slot-names.js';
import { isSameName, parseStandbyNames } from '../../core/formats/standby-names.js';
import { replicaNamed } from '../../core/model/replicas.js';
import type { ServerOwner } from '../../host/machine/owner.js';
import { workerRole } from '../../host/machine/password.js';
import type { Step } from '../../host/machine/plan.js';
import { settingsInBlock } from '../../host/machine/server-settings.js';
import { migrationAs } from '../../host/machine/superuser.js';
import { pollUntil } from '../../poll-until.js';
import { configuredStandbyNamesSql } from '../../postgres/client/file-settings.js';
import { migrateDown } from '../../postgres/registry/migrations.js';
import { installedSchema } from '../../postgres/registry/schema-version.js';
import { dropOnStandby, resetAwaitedSlots } from '../../postgres/upkeep/logical-slots.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { readSlotMemory } from '../../process/slot-memory.js';
import { CommandFailure, exitCodes, refused } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import { mayStillRun } from '../../text/forced-advice.js';
import { type RegisteredNode, registeredReplicas } from '../join/source.js';

export interface Membership {
  readonly name: string;
  readonly isStandby: boolean;
  readonly schema: 'missing' | 'extension' | 'migration' | 'foreign';
  readonly isRegistered: boolean;
  readonly others: readonly RegisteredNode[];
}

export async function readMembership({ client }: Session): Promise<Membership> {
  const { kind } = await installedSchema(
    async (sql) => (await client.query<Record<string, unknown>>(sql)).rows,
  );
  const sql = 'select name, conninfo, is_master from pgkeeper.node_info order by seqno';
  const nodes =
    kind === 'extension' || kind === 'migration' ? (await client.query<RegisteredNode>(sql)).rows : [];
  const { rows } = await client.query<{ name: string | null; standby: boolean; follows: string }>(
    `select nullif(current_setting('pg_keeper.node_name', true), '') as name, pg_is_in_recovery() as standby,
      current_setting('primary_conninfo') as follows`,
  );
  const { name = null, standby = false, follows = '' } = rows[0] ?? {};
  if (standby && leadsNowhere(follows))
    throw refused('this server is fenced, and follows no master', [
      'Let its worker bring it back, or run pgkeeper rejoin. Then uninstall.',
    ]);
  // A fenced master has never followed anybody, so its primary_conninfo is empty.
  const own = nodes.find((node) => (name === null ? node.is_master : node.name === name));
  if (standby && follows.trim() === '' && own !== undefined)
    throw refused('this server is read-only, and follows no master', [
      'If another node is the master, let the worker bring this one back, or run pgkeeper rejoin.',
      `If the other nodes are lost for good, make it writable: pgkeeper failover ${own.name} --accept-data-loss`,
      `${mayStillRun}.`,
      'Then uninstall.',
    ]);
  const ownName =
    name ?? (standby ? keywordOf(follows, 'application_name') : nodes.find((one) => one.is_master)?.name);
  return {
    name: ownName ?? '',
    isStandby: standby,
    schema: kind,
    isRegistered: nodes.some((node) => node.name === ownName),
    others: nodes.filter((node) => node.name !== ownName),
  };
}

export async function waitOrFail(
  what: string,
  timeoutMs: number,
  isSo: () => Promise<boolean>,
): Promise<void> {
  if ((await pollUntil({ timeoutMs, everyMs: 100 }, isSo)) === null)
    throw new CommandFailure(exitCodes.timeout, `timed out waiting until ${what}`, [
      "The worker's log may say why.",
    ]);
}

interface Leaving {
  readonly session: Session;
  readonly membership: Membership;
  readonly owner: ServerOwner;
  readonly directory: DataDirectory;
  readonly timeoutMs: number;
}

/** Also checks that the steps can be taken. */
export async function leavingSteps(leaving: Leaving): Promise<readonly Step[]> {
  const { isStandby, isRegistered, others, name, schema } = leaving.membership;
  const master = others.find(({ is_master }) => is_master);
  const asReplica = await replicaSteps(leaving);
  if (asReplica !== null) return asReplica;
  if (!isStandby && master !== undefined)
    throw refused(`this server accepts writes, but the registry names ${master.name} as master`, [
      'pgkeeper check shows what is wrong. Uninstall once the cluster has one master.',
    ]);
  // Only the worker can stand the guard down.
  if (!isStandby && isRegistered) await requireLease(leaving.session, 'uninstall');
  if (!isStandby) await refuseHangingCommits(leaving.session);
  if (!isStandby) return masterSteps(leaving, schema === 'extension' || schema === 'migration');
  if (!isRegistered || master === undefined) return [];
  const toMaster = withKeywords(master.conninfo, { target_session_attrs: 'primary' });
  await withSession(toMaster, async () => undefined).catch((error: unknown) => {
    throw refused(
      `${name} is registered, but its master ${master.name} cannot remove it: ${messageOf(error)}`,
      [
        'If a failover is under way, try again when it is over.',
        'If the cluster has gone on without this node, stop its worker, run pgkeeper rejoin --from CONNINFO with the present master, and uninstall then.',
      ],
    );
  });
  const remove = async (session: Session): Promise<void> => {
    const { client } = session;
    await callSqlFunction(client, 'select pgkeeper.del_node($1::text) as done', [name]);
    if ((await waitForVote(client, name, false, leaving.timeoutMs)) === 'timeout')
      throw new CommandFailure(exitCodes.timeout, `${name} still has its vote`, [
        'pgkeeper status shows why.',
      ]);
    await warnOfMissingPermit(session);
  };
  return [
    { text: `remove ${name} from the registry on ${master.name}`, run: () => withSession(toMaster, remove) },
  ];
}

/** Null unless the server is a replica. The cluster is polled, because a delayed replica's registry is old. */
async function replicaSteps({ session, membership }: Leaving): Promise<readonly Step[] | null> {
  const { name, schema, isRegistered, isStandby } = membership;
  if (isRegistered || schema === 'missing' || schema === 'foreign') return null;
  const cluster = await pollCluster(session);
  if (cluster === null || replicaNamed(cluster.registry, name) === undefined) {
    const wasReplica = (await registeredReplicas(session)).some((one) => one.name === name);
    return wasReplica ? [] : null;
  }
  const master = nodeOf(cluster, cluster.registry.master);
  if (master === undefined || answered(master)?.observation.inRecovery !== false)
    throw refused(`no master answers, so the replica ${name} cannot be removed from the registry`, [
      isStandby
        ? 'Uninstall when there is a master again.'
        : 'If the cluster is lost, see docs/second-site.md.',
    ]);
  const remove = ({ client }: Session): Promise<unknown> =>
    callSqlFunction(client, 'select pgkeeper.del_replica($1::text) as done', [name]);
  return [
    {
      text: `remove the replica ${name} from the registry on ${master.voter.name}`,
      run: async () => void (await withSession(master.voter.conninfo, remove)),
    },
  ];
}

/** The value in the files comes back into force, and no worker adapts it to the standbys any more. */
async function refuseHangingCommits({ client }: Session): Promise<void> {
  const { rows } = await client.query<{ names: string | null; streaming: string[] }>(
    `select (${configuredStandbyNamesSql('pg_file_settings')}) as names,
      array(select application_name from pg_stat_replication where state = 'streaming') as streaming`,
  );
  const { names = null, streaming = [] } = rows[0] ?? {};
  const parsed = parseStandbyNames(names ?? '');
  if (parsed.kind !== 'parsed') return;
  const isListed = (name: string): boolean =>
    parsed.value.names.some((one) => one === '*' || isSameName(one, name));
  if (streaming.filter(isListed).length >= parsed.value.needed) return;
  throw refused(
    `without pgkeeper, commits would hang: too few standbys stream for synchronous_standby_names = '${names}'`,
    ['Change that setting in the configuration files of this server first, or start the missing standbys.'],
  );
}

function masterSteps(leaving: Leaving, hasRegistry: boolean): readonly Step[] {
  const { session, membership, owner, directory, timeoutMs } = leaving;
  const dropRegistry = async (): Promise<void> => {
    if (membership.schema === 'extension') await session.client.query('drop extension pg_keeper');
    const outcome = await migrateDown(await migrationAs(owner, session));
    if (outcome.kind === 'refused') throw refused(outcome.reason, [outcome.fix]);
  };
  // The worker gives up its own server's vote in the same step in which it disarms the guard.
  const isReleased = async (): Promise<boolean> => {
    const sql = `select from pg_locks l join pg_stat_activity a using (pid)
      where l.locktype = 'advisory' and l.objsubid = 1 and a.application_name like 'pgk master:%'`;
    return (await session.client.query(sql)).rows.length === 0;
  };
  const isFromSetup = settingsInBlock(directory.configFile) !== null;
  return [
    ...(hasRegistry ? [{ text: 'remove the registry', run: dropRegistry, removesRegistry: true }] : []),
    {
      text: 'wait until the worker has released the server',
      run: () => waitOrFail('a majority has seen that the registry is gone', timeoutMs, isReleased),
    },
    ...(membership.others.length === 0
      ? []
      : [
          {
            text: 'let the standbys stream without replication slots',
            run: () => releaseSlots(membership.others),
          },
        ]),
    ...(isFromSetup
      ? [
          {
            text: `leave the role ${workerRole} only the right to replicate`,
            run: () => revokeRights(session),
          },
        ]
      : []),
  ];
}

/** A standby that is down keeps its primary_slot_name until `uninstall` runs there. */
async function releaseSlots(standbys: readonly RegisteredNode[]): Promise<void> {
  for (const { conninfo } of standbys) await withSession(conninfo, resetSlotName).catch(() => undefined);
}

async function resetSlotName({ client }: Session): Promise<void> {
  const { rows } = await client.query("select where starts_with(current_setting('primary_slot_name'), $1)", [
    slotPrefix,
  ]);
  if (rows.length === 0) return;
  await client.query('alter system reset primary_slot_name');
  await client.query('select pg_reload_conf()');
}

async function revokeRights({ client }: Session): Promise<void> {
  const { rows } = await client.query<{ groups: string | null }>(
    `select (select string_agg(m.roleid::regrole::text, ', ') from pg_auth_members m where m.member = r.oid) as groups
      from pg_roles r where r.rolname = $1 and r.rolname <> current_user`,
    [workerRole],
  );
  if (rows[0] === undefined) return;
  const { groups } = rows[0];
  await client.query(`reassign owned by ${workerRole} to current_user; drop owned by ${workerRole};
    alter role ${workerRole} nosuperuser; ${groups === null ? '' : `revoke ${groups} from ${workerRole}`}`);
}

/** Undoes what the worker set with ALTER SYSTEM, and drops its slots. The worker must have stopped. */
export async function resetReplication(
  session: Session,
  { isStandby }: Membership,
  dataDirectory: string,
  timeoutMs: number,
): Promise<void> {
  const { client } = session;
  await resetSlotName(session);
  for (const name of [
    'synchronous_standby_names',
    'wal_retrieve_retry_interval',
    ...(isStandby ? [] : ['primary_conninfo']),
  ])
    await client.query(`alter system reset ${name}`);
  await resetAwaitedSlots(client, timeoutMs);
  await client.query('select pg_reload_conf()');
  // Nobody would advance the copies of users' slots any more.
  for (const copy of (await readSlotMemory(dataDirectory)).copies)
    await dropOnStandby(client, copy, timeoutMs);
  const ours = 'from pg_replication_slots where starts_with(slot_name::text, $1)';
  await waitOrFail("no standby uses a slot of pgkeeper's", timeoutMs, async () => {
    await client.query(`select pg_drop_replication_slot(slot_name) ${ours} and not active`, [slotPrefix]);
    return (await client.query(`select ${ours}`, [slotPrefix])).rows.length === 0;
  });
}
