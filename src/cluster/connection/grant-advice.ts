/** The statements and the command that give a role its missing rights, ready to be pasted. */
import pg from 'pg';
import { shellWord } from '../../terminal/command-advice.js';
import { shippedFile } from '../../terminal/version.js';

export interface Grantee {
  readonly user: string;
  readonly database: string;
  /** The port of the server that takes the grants. */
  readonly port: number;
  readonly isWitness?: boolean;
}

export function grantsCommand({ user, database, port, isWitness }: Grantee): string {
  const options = [
    ...(port === 5432 ? [] : [`-p ${port}`]),
    `-d ${shellWord(database)} -v role=${shellWord(user)}`,
    ...(isWitness === true ? ['-v witness=1'] : []),
  ];
  return `psql ${options.join(' ')} -f ${shellWord(shippedFile('deploy/grants.sql'))}`;
}

export function grantStatement(privilege: string, role: string): string {
  return `GRANT ${privilege} TO ${pg.escapeIdentifier(role)};`;
}

/** A sentence, and then lines of SQL. They grant the first `limit` privileges. */
export function grantAdvice(grantee: Grantee, privileges: readonly string[], limit = 20): readonly string[] {
  const place = `as a superuser on the ${grantee.isWitness === true ? 'witness' : 'master'}`;
  if (privileges.length === 0) return [`${place}:`, grantsCommand(grantee)];
  const more = privileges.length > limit ? `and ${privileges.length - limit} more. ` : '';
  return [
    `${place}, in the database ${grantee.database}:`,
    ...privileges.slice(0, limit).map((one) => grantStatement(one, grantee.user)),
    `-- ${more}This grants all, also while commits wait: ${grantsCommand(grantee)}`,
  ];
}

/** Of the errors about a privilege, only that about CONNECT names the database. That holds in every language. */
export function deniedPrivileges(database: string, message: string): readonly string[] {
  return message.includes(database) ? [`CONNECT ON DATABASE ${pg.escapeIdentifier(database)}`] : [];
}
