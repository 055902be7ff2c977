/**
 * Reads the privileges of the workers' role from deploy/grants.sql. An administrator runs that file with
 * psql. `init` and the testbed run the same statement directly, so there is no second list of privileges.
 */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import pg from 'pg';
import { migrationsFolder } from './migrations-folder.js';

/** Path of deploy/grants.sql in the package. */
export function grantsFile(): string {
  return join(dirname(migrationsFolder()), 'deploy', 'grants.sql');
}

/**
 * Returns SQL that creates the role or adds its missing privileges. Send it as one query, because it relies
 * on session settings.
 */
export function grantsFor(
  role: string,
  options: { readonly withoutPassword: boolean },
  path: string = grantsFile(),
): string {
  const file = readFileSync(path, 'utf8');
  const start = file.search(/^do \$do\$$/m);
  if (start < 0) throw new Error(`${path} contains no DO statement`);
  return `set pg_keeper.grant_to = ${pg.escapeLiteral(role)};
set pg_keeper.grant_without_password = '${options.withoutPassword ? 'on' : 'off'}';
${file.slice(start)}`;
}

/** The grants that only versions after `from` and up to `to` have. `%1$s` stands for the role. */
export function grantsAfter(from: number, to: number): readonly string[] {
  return [
    ...readFileSync(grantsFile(), 'utf8').matchAll(/case when version >= (\d+)0000 then '([^']+)' end/g),
  ]
    .filter(([, major]) => Number(major) > from && Number(major) <= to)
    .map(([, , statement = '']) => statement);
}
