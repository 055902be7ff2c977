/** Tests the cluster's contents for a major upgrade: pg_upgrade's own check, a dry run, the archive, and what will be lost. */
import type pg from 'pg';
import { serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import { isManagedSlot } from '../../core/formats/slot-names.js';
import { withClient } from '../../postgres/client/connect.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { dryRunUpgrade } from '../host/dry-run.js';
import { type CheckInput, type Findings, joinFindings } from '../host/host-report.js';
import { runPgUpgrade } from '../host/pg-upgrade.js';
import type { Workspace } from '../host/private-server.js';
import { loginsOfSuperusers, refusedLogin } from '../host/superuser-login.js';
import { oldBinOf } from './context.js';
import { upgradeSession } from './outcome.js';

export interface Contents {
  readonly isStandby: boolean;
  readonly major: number;
  readonly port: number;
  readonly slots: readonly {
    readonly name: string;
    readonly isLogical: boolean;
    readonly isActive: boolean;
  }[];
  /** The replication origins that belong to no subscription. */
  readonly origins: readonly string[];
  readonly hasCommitTimes: boolean;
  /** The segment on which the archiver is failing, or null. */
  readonly unarchived: string | null;
}

const factsSql = `select pg_is_in_recovery() as "isStandby", ${serverMajorSql} as major,
  current_setting('port')::int as port, current_setting('track_commit_timestamp')::boolean as "hasCommitTimes",
  (select coalesce(json_agg(json_build_object('name', slot_name, 'isLogical', slot_type = 'logical', 'isActive', active)
    order by slot_name), '[]') from pg_replication_slots where not temporary) as slots,
  array(select roname from pg_replication_origin where roname !~ '^pg_[0-9_]+$' order by 1) as origins,
  (select last_failed_wal from pg_stat_archiver where last_failed_time > coalesce(last_archived_time, '-infinity')
    and current_setting('archive_mode') <> 'off') as unarchived`;

export async function checkContents(
  client: pg.Client,
  workspace: Workspace,
  input: CheckInput & { readonly mayRunPgUpgrade: boolean },
): Promise<Partial<Findings>> {
  const [facts] = (await queryRows(client, factsSql)) as [Contents];
  if (facts.isStandby) return lostOnStandby(facts, input.masterConninfo);
  if (!input.mayRunPgUpgrade) return lossesOf(facts);
  const { dataDirectory } = workspace;
  const logins = await loginsOfSuperusers(client, input.ownConninfo, dataDirectory);
  const [{ PGHOST: _host, PGPORT: _port, ...environment } = {}] = logins;
  const run = { oldBin: oldBinOf(dataDirectory), oldData: dataDirectory, livePort: facts.port };
  const { failure, warnings } = await runPgUpgrade({ ...workspace, environment }, run);
  return joinFindings([
    lossesOf(facts),
    failure === null ? {} : findingOf(failure, workspace.superuser),
    { warnings },
    // This comes last, because pg_upgrade's check needs an empty new cluster.
    await dryRunUpgrade(client, workspace, logins),
  ]);
}

/** The workers copy the master's slots to the standbys again. */
async function lostOnStandby({ slots }: Contents, masterConninfo: string | null): Promise<Partial<Findings>> {
  const read = (master: pg.Client): Promise<Contents[]> => queryRows<Contents>(master, factsSql);
  const [master] =
    masterConninfo === null ? [] : await withClient(masterConninfo, upgradeSession, read).catch(() => []);
  const lost = slots.filter(
    ({ name }) => !isManagedSlot(name) && !master?.slots.some((slot) => slot.name === name),
  );
  return {
    warnings: lost.map(
      ({ name }) => `the slot "${name}" will be lost, because pg_upgrade keeps no slot of a standby`,
    ),
    losses: lost.map(slotLoss),
  };
}

const slotLoss = ({ name }: { readonly name: string }): string => `the upgrade would lose the slot "${name}"`;

/** The real run needs no login, because it starts the old server with rules of its own. */
function findingOf(failure: string, superuser: string): Partial<Findings> {
  if (!refusedLogin.test(failure)) return { problems: [`pg_upgrade --check: ${failure}`] };
  const warning =
    `the server's user cannot log in as ${superuser} through the socket. So pg_upgrade makes its checks only when the ` +
    'master is down, and the statistics may not be rebuilt. A peer rule in pg_hba.conf, or a line in its ~/.pgpass, allows both';
  return { warnings: [warning] };
}

export function lossesOf({ major, slots, origins, hasCommitTimes, unarchived }: Contents): Findings {
  const physical = slots.filter(({ name, isLogical }) => !isLogical && !isManagedSlot(name));
  const logical = slots.filter(({ isLogical }) => isLogical);
  const keepsLogical = major >= since.upgradeKeepsLogicalSlots;
  return {
    losses: [
      ...[...physical, ...(keepsLogical ? [] : logical)].map(slotLoss),
      ...origins.map((name) => `the upgrade would lose the replication origin "${name}"`),
    ],
    problems: [
      ...(unarchived === null
        ? []
        : [
            `the master cannot archive ${unarchived}, so the old archive would stay incomplete; repair the archive first`,
          ]),
      ...logical
        .filter(({ isActive }) => keepsLogical && !isActive)
        .map(
          ({ name }) =>
            `pg_upgrade keeps the logical slot "${name}" only if its consumer has all changes; start the consumer, or drop the slot`,
        ),
    ],
    warnings: [
      ...(hasCommitTimes ? ['the commit timestamps of earlier transactions will be lost'] : []),
      ...origins.map(
        (name) =>
          `the replication origin "${name}" will be lost with its position; stop its program first, note pg_replication_origin_progress(), and afterwards create and advance the origin again`,
      ),
      ...physical.map(
        ({ name }) =>
          `the physical slot "${name}" will be lost, and its consumer must begin again with the new version`,
      ),
      ...(keepsLogical ? [] : logical).map(
        ({ name }) =>
          `the logical slot "${name}" will be lost, because pg_upgrade keeps slots only from version 17 on; its consumer needs a new slot and a new snapshot, unless clients stay away until the slot exists again`,
      ),
    ],
  };
}
