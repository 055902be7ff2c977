/** Tests whether the new version on this host accepts the server's configuration and what its databases use. */

import { join, resolve } from 'node:path';
import pg from 'pg';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { isOwnPool } from '../../postgres/upkeep/pool-login.js';
import { readModuleVersion, servesPools } from '../../postgres/upkeep/pool-module.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { readDataMajor } from '../../process/data-version.js';
import type { PostgresInstallation } from '../../process/find-postgres.js';
import { lacksNamedGate, poolModuleAtStart, preloadSetting } from '../../process/gate-library.js';
import { settingsOfServer } from '../../process/start-configuration.js';
import { testStart } from '../../settings/cluster/test-start.js';
import { maskRuleError } from '../../settings/hba/secrets.js';
import { consolesSetting, splitConsoles } from '../../settings/pgbouncer.js';
import { messageOf } from '../../text/error-text.js';
import { poolModule } from '../../text/pool-module-advice.js';
import { newIn } from '../host/folders.js';
import { type CheckInput, type Findings, joinFindings } from '../host/host-report.js';
import { runAt, type Workspace, withNewServer } from '../host/private-server.js';
import { loginsOfSuperusers } from '../host/superuser-login.js';
import { functionWarnings, passwordWarnings, refusedObjects } from './check-changes.js';
import { checkFiles, functionProblems } from './check-files.js';
import { checkIndexes } from './check-indexes.js';
import {
  configurationProblems,
  defaultWarnings,
  lockWarnings,
  storedSettingProblems,
} from './check-settings.js';
import { oldBinOf } from './context.js';
import { readUses, type Use } from './database-uses.js';
import { droppedSetting } from './switch-configuration.js';

interface ValidationRequest extends CheckInput {
  readonly directory: DataDirectory;
  readonly target: PostgresInstallation;
}

export interface NewVersionFindings extends Findings {
  /** The new server starts, has every extension, and refuses no object. Otherwise pg_upgrade would only repeat these problems. */
  readonly isUsable: boolean;
}

export async function checkNewVersion(
  client: pg.Client,
  workspace: Workspace,
  trial: ValidationRequest,
): Promise<NewVersionFindings> {
  const { target, directory } = trial;
  const changes = Object.entries(trial.plan.changes).map(([name, value]) => [name, value ?? ''] as const);
  const values = new Map([...settingsOfServer(directory.path), ...changes]);
  values.delete(droppedSetting);
  if (
    splitConsoles(values.get(consolesSetting) ?? '').some(isOwnPool) &&
    poolModuleAtStart(target.binDirectory, (name) => values.get(name)) !== 'loads' &&
    servesPools(await readModuleVersion(client))
  )
    return unusable(
      `the pools need ${poolModule}, and PostgreSQL ${target.major} would not load it; install it for that version, and keep pg_keeper in ${preloadSetting}`,
    );
  if (lacksNamedGate(target.binDirectory, (name) => values.get(name)))
    return unusable(
      `the commit gate is not installed for PostgreSQL ${target.major}; install it, or take pg_keeper out of ${preloadSetting}`,
    );
  // A delayed replica will get the master's databases, not those of its past.
  const isDelayed = /[1-9]/.test(values.get('recovery_min_apply_delay') ?? '');
  const source = (isDelayed ? trial.masterConninfo : null) ?? trial.ownConninfo;
  const logins = source === trial.ownConninfo ? await loginsOfSuperusers(client, source, directory.path) : [];
  const { uses, unread } = await readUses(source, workspace, logins);
  const versions = { from: readDataMajor(directory.path), to: target.major };
  const rejected = await configurationProblems(workspace, directory, target.major, values);
  const found = await withNewServer(workspace, 'postgres', async (fresh) => {
    const stored = await storedSettingProblems(fresh, target.major, uses);
    const basics = joinFindings([
      { problems: await refusedObjects(client, fresh, versions, uses) },
      await checkExtensions(fresh, target, uses),
      { problems: await optionProblems(fresh, target, uses) },
    ]);
    const isUsable = basics.problems.length === 0;
    const all = joinFindings([
      { problems: stored, warnings: await defaultWarnings(client, fresh, target.major, values) },
      basics,
      await checkFiles(fresh, { ...trial, oldBin: oldBinOf(directory.path) }, uses),
      await checkIndexes(fresh, target, uses),
      { problems: uses.flatMap(({ copiedTables }) => copiedTables) },
    ]);
    return { ...all, isUsable };
  }).catch((error: unknown) =>
    unusable(
      `PostgreSQL ${target.major} does not start with this server's libraries and settings: ${messageOf(error)}`,
    ),
  );
  const warnings = [
    ...lockWarnings(versions.from, versions.to, values),
    ...functionWarnings(versions, uses),
    ...(await passwordWarnings(workspace, logins, versions)),
    ...unread.map(
      (name) =>
        `neither the workers' role nor a superuser can read the database ${name}, so the files that it needs and its indexes are not checked`,
    ),
  ];
  const problems = [
    ...rejected,
    ...(found.isUsable && rejected.length === 0 ? await startProblems(workspace, trial, values) : []),
    ...(await hbaProblems(client, workspace, target)),
  ];
  return { ...joinFindings([found, { problems, warnings }]), isUsable: found.isUsable };
}

function unusable(problem: string): NewVersionFindings {
  return { problems: [problem], warnings: [], isUsable: false };
}

async function checkExtensions(
  fresh: pg.Client,
  { major }: PostgresInstallation,
  uses: readonly Use[],
): Promise<Findings> {
  const sql = 'select name, default_version as version from pg_available_extensions';
  const available = new Map(
    (await queryRows<Use['extensions'][number]>(fresh, sql)).map(({ name, version }) => [name, version]),
  );
  const [problems, warnings]: [string[], string[]] = [[], []];
  for (const { database, extensions } of uses)
    for (const { name, version } of extensions) {
      if (!available.has(name))
        problems.push(
          `the database ${database} has the extension ${name}; install it for PostgreSQL ${major}`,
        );
      else if (available.get(name) !== version)
        warnings.push(
          `afterwards, run ALTER EXTENSION ${pg.escapeIdentifier(name)} UPDATE in the database ${database}`,
        );
    }
  if (problems.length > 0) return { problems, warnings };
  return { problems: await functionProblems(fresh, major, uses), warnings };
}

/** A minor release can add an option. pg_upgrade's own check passes, and its restore of the schema then fails. */
async function optionProblems(
  fresh: pg.Client,
  target: PostgresInstallation,
  uses: readonly Use[],
): Promise<readonly string[]> {
  const problems: string[] = [];
  for (const option of new Set(uses.flatMap(({ columnOptions }) => columnOptions))) {
    const [name = '', value = ''] = option.split('=');
    const sql = `begin; create temp table t (c int);
      alter table t alter c set (${pg.escapeIdentifier(name)} = ${pg.escapeLiteral(value)})`;
    await queryRows(fresh, sql).catch(() =>
      problems.push(
        `PostgreSQL ${target.version} rejects the column option ${name}, which this cluster stores; install the newest minor release of ${target.major}`,
      ),
    );
    await queryRows(fresh, 'rollback');
  }
  return [...new Set(problems)];
}

async function startProblems(
  workspace: Workspace,
  { target }: ValidationRequest,
  values: ReadonlyMap<string, string>,
): Promise<readonly string[]> {
  // The trial would look for these files in the scratch cluster.
  const files = [['ssl_cert_file', 'server.crt'] as const, ['ssl_key_file', 'server.key'] as const, ...values]
    .filter(([name, value]) => /^ssl_.*_(file|dir)$/.test(name) && value !== '')
    .map(([name, value]) => [name, resolve(workspace.dataDirectory, value)] as const);
  const problems = await testStart({
    postgres: join(workspace.newBin, 'postgres'),
    major: target.major,
    dataDirectory: newIn(workspace.folder),
    values: new Map([...values, ...files]),
    changed: [],
  });
  return problems.map((problem) => `with PostgreSQL ${target.major}, ${problem}`);
}

/** The new programs may lack a method of authentication, and a server does not start with such a rule. */
async function hbaProblems(
  client: pg.Client,
  workspace: Workspace,
  { major }: PostgresInstallation,
): Promise<readonly string[]> {
  const [{ file }] = (await queryRows(client, `select current_setting('hba_file') as file`)) as [
    { file: string },
  ];
  // A rule may be in an included file, and only some versions have a column for that.
  const sql =
    `select concat(coalesce(to_json(r) ->> 'file_name', current_setting('hba_file')), ', line ', line_number, ': ', error) as problem
    from pg_hba_file_rules r where error !~ '^host'`.replaceAll('\n', ' ');
  const script = 'echo "$0" | exec "$@"';
  const single = [
    join(workspace.newBin, 'postgres'),
    '--single',
    '-D',
    newIn(workspace.folder),
    '-c',
    `hba_file=${file}`,
  ];
  const { output } = await runAt(workspace, '/bin/sh', ['-c', script, sql, ...single, 'postgres'], {
    readsAll: true,
  });
  return [...output.matchAll(/problem = "(.*)"\s+\(typeid/g)].map(
    ([, text = '']) =>
      `PostgreSQL ${major} rejects ${maskRuleError(text)}; change that rule, with pgkeeper hba --file if pgkeeper hba prints it`,
  );
}
