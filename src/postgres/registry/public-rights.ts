/** The rights that PostgreSQL gives to PUBLIC and that pgkeeper needs. deploy/grants.sql has the list. */
import { readFileSync } from 'node:fs';
import pg from 'pg';
import { grantsFile } from './grants.js';

export type Ask = (sql: string, values?: readonly unknown[]) => Promise<readonly Record<string, unknown>[]>;

export interface UngrantedRight {
  /** As in `GRANT privilege TO role`. */
  readonly privilege: string;
  /** False while the role still has it through PUBLIC. */
  readonly isMissing: boolean;
  /** False if the workers may do without it. */
  readonly isNeeded: boolean;
}

export async function ungrantedRights(ask: Ask, role: string): Promise<readonly UngrantedRight[]> {
  const [, sql] = readFileSync(grantsFile(), 'utf8').split('$ungranted$');
  if (sql === undefined) throw new Error(`${grantsFile()} is of an older release; reinstall the package`);
  return (await ask(sql, [role, true])).map(({ privilege, is_missing, is_needed }) => ({
    privilege: String(privilege),
    isMissing: is_missing === true,
    isNeeded: is_needed === true,
  }));
}

/** A grant on pg_promote identifies the workers' role. */
export const workerRolesSql = `select r.rolname as name from pg_proc p, aclexplode(p.proacl) a join pg_roles r on r.oid = a.grantee
  where p.oid = 'pg_promote(boolean, integer)'::regprocedure and not r.rolsuper`;

/**
 * Grants these rights to the workers' roles, and returns the roles that got any. It grants nothing else, because
 * an administrator may have revoked rights on the registry. Only a superuser's session has an effect.
 */
export async function grantPublicRights(ask: Ask): Promise<readonly string[]> {
  const granted: string[] = [];
  const roles = await ask(`${workerRolesSql} and r.rolreplication and current_setting('is_superuser') = 'on'
    and has_schema_privilege(r.oid, 'pgkeeper', 'usage')`);
  for (const role of roles.map(({ name }) => String(name))) {
    const rights = await ungrantedRights(ask, role);
    if (rights.length === 0) continue;
    // It stands in for pg_logical_emit_message, which older versions cannot grant in advance (voting/hold-proof.ts).
    const marker = { privilege: 'execute on function pg_create_restore_point(text)' };
    await ask(
      [...rights, marker]
        .map(({ privilege }) => `grant ${privilege} to ${pg.escapeIdentifier(role)}`)
        .join('; '),
    );
    granted.push(role);
  }
  return granted;
}
