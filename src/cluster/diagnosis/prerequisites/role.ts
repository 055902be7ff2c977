/** The rights and settings of the role that a server is reached with, and the commands that correct them. Pure. */

import pg from 'pg';
import { majorOfNumber, since } from '../../../core/formats/postgres-versions.js';
import type { FailoverEffect } from '../../../text/failover-effect.js';
import { parseList } from '../../../text/setting-values.js';
import { type Grantee, grantAdvice, grantsCommand } from '../../connection/grant-advice.js';
import { type ServerFacts, settingOf } from '../../polls/server-facts.js';
import { type Finding, finding, problemOf } from '../finding.js';

/** The list is cut short, because a role without any rights would fill the screen. */
const listedRights = 6;

function listed(rights: readonly string[]): string {
  const more = rights.length - listedRights;
  return `${rights.slice(0, listedRights).join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}

interface RoleContext {
  readonly hasPassword: boolean;
  /** No worker uses this role. */
  readonly isOperator?: boolean;
  readonly master?: ServerFacts | undefined;
}

/** Checks the role of the session that read `facts`. */
export function roleFindings(facts: ServerFacts, context: RoleContext): readonly Finding[] {
  return [
    ...rightFindings(facts, context),
    ...limitFindings(facts),
    ...triggerFindings(facts),
    ...(context.hasPassword ? loggingFindings(facts) : []),
    ...(context.isOperator === true ? [] : auditFindings(facts, context)),
  ];
}

function alterRole(facts: ServerFacts, name: string, value: string): string {
  return `as a superuser, on the master: ALTER ROLE "${facts.role.replaceAll('"', '""')}" SET ${name} = '${value}'; then restart the workers`;
}

/** pgkeeper's sessions override this setting where their role may. */
function triggerFindings(facts: ServerFacts): readonly Finding[] {
  const name = 'session_replication_role';
  if (settingOf(facts, name) !== 'replica') return [];
  const text = `${name} = replica for role ${facts.role}: the triggers that keep the registry consistent do not fire`;
  return [problemOf('none', facts.name, name, text, alterRole(facts, name, 'origin'))];
}

/** The settings by which a statement reaches the server log, each with the value that turns it off. */
const loggingOff = {
  log_statement: 'none',
  log_min_duration_statement: '-1',
  log_min_duration_sample: '-1',
  log_transaction_sample_rate: '0',
  'auto_explain.log_nested_statements': 'off',
} as const;

function loggingFindings(facts: ServerFacts): readonly Finding[] {
  return Object.entries(loggingOff).flatMap(([name, off]) => {
    const value = settingOf(facts, name) || off;
    // A superuser's worker turns log_statement off for ALTER SYSTEM. Only `all` logs its other statements.
    const isHandled = name === 'log_statement' && facts.superuser && value !== 'all';
    if (value === off || isHandled) return [];
    const volume = value === 'all' ? "; the workers' polls also add hundreds of entries a minute" : '';
    const text = `${name} = ${value}: some statements of role ${facts.role} contain a conninfo, so its password can reach the server log${volume}`;
    return [finding('warning', facts, name, text, alterRole(facts, name, off))];
  });
}

/** In pgaudit.log, the last entry that covers a class decides. A minus sign excludes the class. */
function isAudited(setting: string, auditClass: string): boolean {
  const covering = ['all', auditClass, auditClass.replace('_set', '')];
  const entries = parseList(setting.toLowerCase()).filter((entry) =>
    covering.includes(entry.replace(/^-/, '')),
  );
  return entries.at(-1)?.startsWith('-') === false;
}

function auditFindings(facts: ServerFacts, { hasPassword }: RoleContext): readonly Finding[] {
  const name = 'pgaudit.log';
  const value = facts.valuesInForce?.[name]?.value ?? '';
  const audits = (...classes: readonly string[]): boolean => classes.some((one) => isAudited(value, one));
  const auditsPolls = audits('read', 'function', 'misc', 'misc_set');
  const effects = [
    ...(auditsPolls
      ? ["the workers' polls are audited, which can add gigabytes a day to the log of an idle server"]
      : []),
    ...(hasPassword && (auditsPolls || audits('write', 'ddl'))
      ? ['the password in a conninfo can reach the server log']
      : []),
  ];
  if (effects.length === 0) return [];
  const text = `${name} = ${value} for role ${facts.role}: ${effects.join('; ')}`;
  return [finding('warning', facts, name, text, alterRole(facts, name, hasPassword ? 'role' : 'role, ddl'))];
}

/** No limit applies to a superuser. */
function limitFindings(facts: ServerFacts): readonly Finding[] {
  return (['role', 'database'] as const).flatMap((kind) => {
    const limit = facts.connectionLimits?.[kind] ?? -1;
    if (facts.superuser || limit < 0 || limit >= Number(settingOf(facts, 'max_connections'))) return [];
    const text = `${kind} ${facts[kind]} has a limit of ${limit} connections: once it is reached, the servers cannot test each other, and the workers may be refused`;
    const fix = `as a superuser, on the master: ALTER ${kind.toUpperCase()} ${pg.escapeIdentifier(facts[kind])} CONNECTION LIMIT ${settingOf(facts, 'max_connections')};`;
    return [finding('warning', facts, 'connection limit', text, fix)];
  });
}

/** Every election fails without one of these. */
const electionRights =
  /pg_promote|pg_reload_conf|file_settings|primary_conninfo|wal_retrieve_retry_interval|UPDATE ON pgkeeper\.(cluster_state|node_info)/;
/** These serve rejoins, reports and commands. */
const otherRights =
  /pg_backup_|pg_ls_dir|pg_stat_file|pg_read_binary_file|pg_hba_file_rules|pg_checkpoint|pg_use_reserved_connections|pg_log_standby_snapshot|pg_wal_replay_|log_min_error_statement|lc_messages|pgkeeper\.(events|node_state|lag_\w+|settings\w*|hba|upgrade|rebuilds|backup\w+|restore_tests|health|findings|\w*status|history)$/;

/** A right that neither list has may be needed. */
function effectOfMissing(rights: readonly string[]): FailoverEffect {
  if (rights.some((right) => electionRights.test(right))) return 'promotion';
  return rights.every((right) => otherRights.test(right)) ? 'none' : 'maybe-election';
}

export function missingRightFindings(
  node: string | null,
  grantee: Grantee,
  missing: readonly string[],
): readonly Finding[] {
  if (missing.length === 0) return [];
  const text = `role ${grantee.user} lacks rights that a worker needs: ${listed(missing)}`;
  return [
    problemOf(effectOfMissing(missing), node, 'rights', text, grantAdvice(grantee, missing).join('\n')),
  ];
}

function publicRightFindings(facts: ServerFacts, grantee: Grantee): readonly Finding[] {
  const rights = facts.rightsThroughPublic ?? [];
  if (rights.length === 0) return [];
  const text = `role ${facts.role} has some rights only through PUBLIC, so a REVOKE from PUBLIC would lock the workers out`;
  return [finding('warning', facts, 'rights', text, grantAdvice(grantee, rights, listedRights).join('\n'))];
}

function rightFindings(facts: ServerFacts, context: RoleContext): readonly Finding[] {
  if (facts.superuser) return [finding('ok', facts, 'rights', `role ${facts.role} is a superuser`)];
  const found: Finding[] = [];
  const port = Number((context.master ?? facts).valuesInForce?.['port']?.value ?? 5432);
  const grantee = { user: facts.role, database: facts.database, port };
  if (majorOfNumber(facts.versionNum) < since.parameterPrivileges)
    found.push(
      problemOf(
        'election',
        facts.name,
        'rights',
        `role ${facts.role} is not a superuser, and before PostgreSQL 15 ALTER SYSTEM cannot be granted`,
        `ALTER ROLE "${facts.role}" SUPERUSER;`,
      ),
    );
  if (!facts.replication)
    found.push(
      problemOf(
        'none',
        facts.name,
        'rights',
        `role ${facts.role} may not stream: standbys pointed at this node with it would be refused`,
        `ALTER ROLE "${facts.role}" REPLICATION;`,
      ),
    );
  found.push(
    ...missingRightFindings(facts.name, grantee, facts.missingRights ?? []),
    ...publicRightFindings(facts, grantee),
  );
  if (facts.dblink && !facts.dblinkWithoutPassword && !context.hasPassword)
    found.push(
      problemOf(
        'maybe-promotion',
        facts.name,
        'rights',
        `role ${facts.role} is not a superuser, so dblink connects only with a password in the conninfo, and there is none`,
        `register the node with password=... in its conninfo; or: ${grantsCommand(grantee)} -v without_password=1`,
      ),
    );
  return found.length > 0 || facts.missingRights === null
    ? found
    : [finding('ok', facts, 'rights', `role ${facts.role} has the rights a worker needs`)];
}
