/** Tests whether the new installation on this host has every file that the databases name. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { formatFirstItems } from '../../cluster/diagnosis/moves/loss.js';
import { serverMajorSql, since } from '../../core/formats/postgres-versions.js';
import { withClient } from '../../postgres/client/connect.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import type { PostgresInstallation } from '../../process/find-postgres.js';
import { runProgram } from '../../process/run-command.js';
import { messageOf } from '../../text/error-text.js';
import { parseList } from '../../text/setting-values.js';
import { type CheckInput, type Findings, joinFindings } from '../host/host-report.js';
import type { Use } from './database-uses.js';
import { upgradeSession } from './outcome.js';

interface Host extends CheckInput {
  readonly oldBin: string;
  readonly target: PostgresInstallation;
}

/** `fresh` is a superuser's session on the scratch server. */
export async function checkFiles(fresh: pg.Client, host: Host, uses: readonly Use[]): Promise<Findings> {
  const { major } = host.target;
  return joinFindings([
    await checkDictionaries(fresh, host, uses),
    { problems: [...(await libraryProblems(fresh, major, uses)), ...(await localeProblems(fresh, uses))] },
    await checkOutputPlugins(fresh, host),
  ]);
}

/** Returns the server's error, or null. The scratch cluster stays empty. */
async function errorOf(fresh: pg.Client, sql: string): Promise<string | null> {
  const error = await queryRows(fresh, `begin; ${sql}`).then(() => null, messageOf);
  await queryRows(fresh, 'rollback');
  return error;
}

const loadSql = (library: string): string => `load ${pg.escapeLiteral(library)}`;

export async function functionProblems(
  fresh: pg.Client,
  major: number,
  uses: readonly Use[],
): Promise<readonly string[]> {
  const errors = new Map<string, string | null>();
  const problems: string[] = [];
  for (const { database, functions } of uses)
    for (const library of new Set(functions.map((one) => one.library))) {
      const failed: { readonly name: string; readonly error: string }[] = [];
      for (const { name, symbol } of functions.filter((one) => one.library === library)) {
        // This loads the library, and looks the symbol up.
        const sql = `create function pg_temp.f() returns void language c as ${pg.escapeLiteral(library)}, ${pg.escapeLiteral(symbol)}`;
        if (!errors.has(sql)) errors.set(sql, await errorOf(fresh, sql));
        const error = errors.get(sql);
        if (error) failed.push({ name, error });
      }
      if (failed[0] !== undefined)
        problems.push(
          `the database ${database} needs the library ${library} for ${formatFirstItems(failed.map(({ name }) => name))}; install it for PostgreSQL ${major}, or drop what needs it (${failed[0].error})`,
        );
    }
  return problems;
}

/** By option, the ending of the file in tsearch_data. */
const endings: Readonly<Record<string, string>> = {
  stopwords: 'stop',
  synonyms: 'syn',
  dictfile: 'dict',
  afffile: 'affix',
  rules: 'rules',
};

/** The templates of PostgreSQL and its contrib modules. Another one may give an option another meaning. */
const knownTemplates = /^(dsimple|dsnowball|dsynonym|dispell|thesaurus|unaccent|dxsyn)_init$/;

function filesOf(
  { init, options }: Use['dictionaries'][number],
  oldFolder: string | null,
): readonly string[] {
  return [...options.matchAll(/(\w+) = '?(\w+)'?(?:,|$)/g)].flatMap(([, option = '', value]) => {
    const ending = init === 'thesaurus_init' && option === 'dictfile' ? 'ths' : endings[option.toLowerCase()];
    const file = `${value}.${ending}`;
    const isRead = knownTemplates.test(init) || (oldFolder !== null && existsSync(join(oldFolder, file)));
    return ending !== undefined && isRead ? [file] : [];
  });
}

async function checkDictionaries(
  fresh: pg.Client,
  { oldBin, target, dataDirectory }: Host,
  uses: readonly Use[],
): Promise<Findings> {
  const [{ share }] = (await queryRows(
    fresh,
    `select setting as share from pg_config where name = 'SHAREDIR'`,
  )) as [{ share: string }];
  const options = { timeoutMs: 60_000, asOwnerOf: dataDirectory, readsAll: true };
  const old = await runProgram(join(oldBin, 'pg_config'), ['--sharedir'], options);
  const oldFolder = old.ok ? join(old.output, 'tsearch_data') : null;
  const [problems, warnings]: [string[], string[]] = [[], []];
  for (const { database, dictionaries } of uses)
    for (const dictionary of dictionaries)
      for (const file of filesOf(dictionary, oldFolder)) {
        const [before, after] = [join(oldFolder ?? '', file), join(share, 'tsearch_data', file)];
        const user = `the text search dictionary ${dictionary.name} in the database ${database}`;
        const hasOld = oldFolder !== null && existsSync(before);
        // The server reads it, because this process may have more rights.
        const error = await errorOf(fresh, `select pg_read_binary_file(${pg.escapeLiteral(after)}, 0, 1)`);
        if (error !== null)
          problems.push(
            `${user} needs ${after}; ${hasOld ? `copy ${before} there` : `install it for PostgreSQL ${target.major}`} (${error})`,
          );
        else if (hasOld && !readFileSync(before).equals(readFileSync(after)))
          warnings.push(
            `${user} reads ${after}, which differs from ${before}; copy the old file there, or else rebuild the indexes and columns that use the dictionary afterwards`,
          );
      }
  return { problems, warnings };
}

function trialsOf({ name, value }: Use['settings'][number]): readonly string[] {
  const libraries = parseList(value).filter((one) => one !== '');
  if (name === 'session_preload_libraries') return libraries.map(loadSql);
  if (name !== 'local_preload_libraries') return [];
  return libraries.map((one) => loadSql(one.includes('/') ? one : `$libdir/plugins/${one}`));
}

async function libraryProblems(
  fresh: pg.Client,
  major: number,
  uses: readonly Use[],
): Promise<readonly string[]> {
  const all = uses.flatMap(({ settings }) => settings);
  const problems: string[] = [];
  for (const setting of new Map(all.map((one) => [`${one.name}=${one.value}`, one])).values())
    for (const sql of trialsOf(setting)) {
      const error = await errorOf(fresh, sql);
      if (error !== null)
        problems.push(
          `${setting.setters[0]} sets ${setting.name} to ${setting.value}; install that for PostgreSQL ${major}, or reset the setting (${error})`,
        );
    }
  return problems;
}

async function localeProblems(fresh: pg.Client, uses: readonly Use[]): Promise<readonly string[]> {
  const hasIcu = (await queryRows(fresh, `select from pg_collation where collname = 'und-x-icu'`)).length > 0;
  const problems: string[] = [];
  for (const { database, collations } of uses)
    for (const { oid, name, provider, libcLocales } of collations) {
      // initdb makes these in every build, also if they cannot work there.
      if (name !== null && Number(oid) < 12_000) continue;
      const user = `${name === null ? '' : `the collation ${name} in `}the database ${database}`;
      if (provider === 'i' && !hasIcu)
        problems.push(`${user} needs ICU; install a build of the new version that has it`);
      for (const locale of new Set(libcLocales))
        if (
          (await errorOf(fresh, `select set_config('lc_time', ${pg.escapeLiteral(locale)}, true)`)) !== null
        )
          problems.push(`${user} needs the locale ${locale}; install it on this host`);
    }
  return problems;
}

interface LogicalSlot {
  readonly name: string;
  readonly plugin: string;
  /** pg_upgrade carries it over, and fails without its plugin. */
  readonly isKept: boolean;
}

const slotsSql = `select slot_name as name, plugin, not pg_is_in_recovery()
    and ${serverMajorSql} >= ${since.upgradeKeepsLogicalSlots} as "isKept"
  from pg_replication_slots where plugin is not null and not temporary order by 1`;

/** A standby needs the plugins of the master's slots after a failover. */
async function checkOutputPlugins(
  fresh: pg.Client,
  { ownConninfo, masterConninfo, target }: Host,
): Promise<Findings> {
  const slotsOn = (conninfo: string): Promise<readonly LogicalSlot[]> =>
    withClient(conninfo, upgradeSession, (client) => queryRows<LogicalSlot>(client, slotsSql));
  const masters = masterConninfo === null ? [] : await slotsOn(masterConninfo).catch(() => []);
  const slots = [...masters.map((slot) => ({ ...slot, isKept: false })), ...(await slotsOn(ownConninfo))];
  const [problems, warnings]: [string[], string[]] = [[], []];
  for (const { name, plugin, isKept } of new Map(slots.map((slot) => [slot.name, slot])).values()) {
    const error = await errorOf(fresh, loadSql(plugin));
    if (error !== null)
      (isKept ? problems : warnings).push(
        `the logical slot "${name}" needs the output plugin ${plugin}; install it for PostgreSQL ${target.major} (${error})`,
      );
  }
  return { problems, warnings };
}
