/** The settings of PgBouncer that an operator may change. Pure. */
import { wrongUsage } from '../terminal/exit-codes.js';

/** The pause, the lookup of clients and the required TLS depend on these. */
const fixedNames = /^(pool_mode|admin_users|listen_\w+|auth_\w+|\w+_tls_(sslmode|\w+_file))$/;

/** Turns the values of --set into lines of pgbouncer.ini. */
export function settingLines(texts: readonly string[]): readonly string[] {
  const lines = texts.flatMap((text) => text.split(/[\r\n]/)).filter((line) => line.trim() !== '');
  return lines.map((line) => {
    const [, name, value] = /^\s*(\w+)\s*=(.*)$/.exec(line) ?? [];
    if (name === undefined || value === undefined)
      throw wrongUsage('--set takes NAME=VALUE, such as default_pool_size=30');
    if (fixedNames.test(name.toLowerCase())) throw wrongUsage(`pgkeeper decides ${name}; leave it out`);
    return `${name.toLowerCase()} = ${value.trim()}\n`;
  });
}

/**
 * A pool of release 0.5.0 goes on without this. Compose and the chart have their own copy. The reset keeps prepared
 * statements and session locks, and runs only with server_reset_query_always.
 */
export const mildReset = 'server_reset_query=RESET ALL; RESET ROLE';
