/** The settings of PgBouncer that an operator may change. Pure. */
import { wrongUsage } from '../../terminal/exit-codes.js';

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
