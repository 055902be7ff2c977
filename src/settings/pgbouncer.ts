/** Parses and validates the setting `pgbouncer`, a list of admin consoles. It opens no connection. */
import { formatHostPort, maskConninfo, parseConninfo, withKeywords } from '../core/formats/conninfo.js';

export const consolesSetting = 'pg_keeper.pgbouncer';

/** The database by which PgBouncer knows its admin console. */
const consoleName = 'pgbouncer';

export type ParsedConsoles =
  | { readonly kind: 'consoles'; readonly conninfos: readonly string[] }
  /** Repeats no value: it may be a password. */
  | { readonly kind: 'problem'; readonly message: string };

/** '' = none. Each conninfo comes back with its dbname. */
export function parseConsoles(text: string): ParsedConsoles {
  const conninfos: string[] = [];
  const entries = splitConsoles(text);
  for (const [place, entry] of entries.entries()) {
    const message = consoleProblem(entry);
    if (message !== null)
      return { kind: 'problem', message: entries.length === 1 ? message : `number ${place + 1}: ${message}` };
    conninfos.push(withKeywords(entry, { dbname: consoleName }));
  }
  const places = conninfos.map(formatHostPort);
  const twice = places.find((place, number) => places.indexOf(place) !== number);
  return twice === undefined
    ? { kind: 'consoles', conninfos }
    : { kind: 'problem', message: `${twice} is named twice` };
}

/** Splits at `;` and line ends, except within quotes, because a password may contain them. */
export function splitConsoles(text: string): readonly string[] {
  const found = text.match(/(?:\\.|'(?:\\.|[^'\\])*(?:'|$)|[^;\n\\'])+/gs) ?? [];
  return found.map((entry) => entry.trim()).filter((entry) => entry !== '');
}

function consoleProblem(conninfo: string): string | null {
  const parsed = parseConninfo(conninfo);
  if (parsed.kind === 'problem')
    return `${parsed.message.replace(/"[^"]+"/g, (word) => (word === '"="' ? word : '"***"'))}; write it as in 'host=10.0.0.5 port=6432 user=pgkeeper'`;
  const { keywords } = parsed;
  // libpq's defaults, and PGHOST, lead to PostgreSQL and not to PgBouncer.
  const missing = ['host', 'port', 'user'].filter((keyword) => !keywords.get(keyword));
  if (missing.includes('host') && keywords.get('hostaddr')) missing.splice(missing.indexOf('host'), 1);
  if (missing.length > 0) return `${missing.join(', ')} missing; each PgBouncer needs host, port and user`;
  if (`${keywords.get('host') ?? ''}${keywords.get('port') ?? ''}`.includes(','))
    return 'one host and one port each; several PgBouncers are separated by ;';
  const dbname = keywords.get('dbname') ?? consoleName;
  return dbname === consoleName ? null : `the admin console is dbname=pgbouncer, not dbname=${dbname}`;
}

/** The setting with its passwords masked. */
export function maskConsoles(text: string): string {
  return splitConsoles(text).map(maskConninfo).join('; ');
}
