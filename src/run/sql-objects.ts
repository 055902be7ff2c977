/** Gives a cluster the SQL objects and grants of this release, when this node is master. Older workers can use them. */
import type { Session } from '../cluster/connection/session.js';
import { serverMajorSql, since } from '../core/formats/postgres-versions.js';
import { ownerFor } from '../host/machine/owner.js';
import { workerRole } from '../host/machine/password.js';
import { migrationAs } from '../host/machine/superuser.js';
import { isRunning, isStandby } from '../host/node/local-server.js';
import { queryRows } from '../postgres/registry/cluster-settings.js';
import { grantsFor } from '../postgres/registry/grants.js';
import { migrateUp } from '../postgres/registry/migrations.js';
import { compareMinor, installedSchema } from '../postgres/registry/schema-version.js';
import { isUpgrading } from '../process/upgrade-journal.js';
import { programVersion } from '../terminal/version.js';
import type { Run } from './context.js';
import { asSuperuser } from './superuser.js';
import type { PeriodicTask } from './tasks.js';

/** The workers queue behind a migration that waits for a client's lock, so it gives way soon. */
const lockTimeoutMs = 100;

export function sqlObjectsTask(run: Run): PeriodicTask {
  const { dataDirectory } = run.options;
  let state: 'standby' | 'due' | 'done' = 'standby';
  return {
    topic: 'objects',
    fix: 'remove the cause; the master tries again every 10 s',
    retryMs: 10_000,
    perform: async () => {
      // A failover can lose the change, so each term as master repeats it. The first round is left to the promotion.
      if (isStandby(dataDirectory)) state = 'standby';
      else if (state === 'standby') state = 'due';
      else if (state === 'due' && isRunning(dataDirectory) && !isUpgrading(dataDirectory)) {
        await asSuperuser(dataDirectory, (session) => install(run, session));
        state = 'done';
      }
    },
  };
}

async function install({ options, logger }: Run, session: Session): Promise<void> {
  const { client } = session;
  const installed = await installedSchema((sql) => queryRows(client, sql));
  // A registry that was removed stays removed, and one of a newer release has its own grants.
  if (installed.kind === 'missing' || installed.kind === 'foreign') return;
  const order = compareMinor(installed.version, programVersion());
  if (order > 0) return;
  await client.query(`set lock_timeout = ${lockTimeoutMs}`);
  if (order < 0 && installed.kind === 'extension') await client.query('alter extension pg_keeper update');
  else if (order < 0) {
    const outcome = await migrateUp({
      ...(await migrationAs(ownerFor(options.dataDirectory), session)),
      lockTimeoutMs,
    });
    if (outcome.kind === 'refused') throw new Error(`${outcome.reason}; ${outcome.fix}`);
  }
  // Before PostgreSQL 15 the role is a superuser.
  const takesGrants = await queryRows(
    client,
    `select where ${serverMajorSql} >= ${since.parameterPrivileges}`,
  );
  if (takesGrants.length > 0) await client.query(grantsFor(workerRole, { withoutPassword: true }));
  if (order < 0)
    logger.info(`upgraded the SQL objects and grants from ${installed.version} to ${programVersion()}`);
}
