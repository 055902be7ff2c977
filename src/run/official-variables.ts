/** The POSTGRES_* variables of PostgreSQL's official image. */
import { existsSync, readFileSync } from 'node:fs';
import { wrongUsage } from '../terminal/exit-codes.js';
import { withoutByteOrderMark } from '../text/byte-order-mark.js';

/** The value of NAME, or else the contents of the file that NAME_FILE names. */
export function officialVariable(
  name: string,
  value: string | undefined = process.env[name],
): string | undefined {
  const file = process.env[`${name}_FILE`];
  if (value && file) throw wrongUsage(`both ${name} and ${name}_FILE are set; set one`);
  if (file && !existsSync(file)) throw wrongUsage(`${name}_FILE: ${file} does not exist`);
  return (
    (file ? withoutByteOrderMark(readFileSync(file, 'utf8')).replace(/(\r?\n)+$/, '') : value) || undefined
  );
}

/** The words of POSTGRES_INITDB_ARGS. Quotes, backslashes and variables count as in a shell. */
function initdbWords(): readonly string[] {
  const text = officialVariable('POSTGRES_INITDB_ARGS')?.replaceAll('\\\n', '') ?? '';
  const expanded = (part: string): string =>
    part.replace(
      /\\(\W)|\$(\w+)|\$\{(\w+)\}/g,
      (_, escaped?: string, bare?: string, braced?: string) =>
        escaped ?? process.env[bare ?? braced ?? ''] ?? '',
    );
  const parts = /'([^']*)'|"((?:\\.|[^"\\])*)"|((?:\\.|[^\s"'\\])+)/g;
  return (text.match(new RegExp(`(?:${parts.source})+`, 'g')) ?? []).map((word) =>
    word.replace(
      parts,
      (_, single?: string, double?: string, plain?: string) => single ?? expanded(double ?? plain ?? ''),
    ),
  );
}

/** The last value of the initdb option whose spellings `names` matches. */
function initdbOption(names: string): string | undefined {
  const option = new RegExp(`^(?:${names})(?:=|$|(?<=^-.))(.*)`);
  return initdbWords()
    .flatMap((word, at, words) =>
      option.test(word) ? [option.exec(word)?.[1] || (words[at + 1] ?? '')] : [],
    )
    .at(-1);
}

/** The methods that POSTGRES_INITDB_ARGS names for the socket and for loopback. */
export function initdbMethods(): { readonly local: string | undefined; readonly host: string | undefined } {
  const [local, host] = [initdbOption('-A|--auth|--auth-local'), initdbOption('-A|--auth|--auth-host')];
  return { local: local === 'ident' ? 'peer' : local, host: host === 'peer' ? 'ident' : host };
}

/** With a password method, initdb would demand a password. Its pg_hba.conf is replaced anyway. */
export function initdbArguments(): readonly string[] {
  return [...initdbWords(), '--auth=reject'];
}

/** Only for a node without data. `superuser` is the name of the server's user. */
export function refuseOfficialVariables(superuser: string): void {
  const walReason = 'every node keeps its WAL in its data directory';
  for (const name of ['POSTGRES_INITDB_WALDIR', 'POSTGRES_INITDB_XLOGDIR'])
    if (process.env[name])
      throw wrongUsage(`${name} is not supported: ${walReason}`, ['Remove the variable.']);
  const refuse = (option: string, why: string): never => {
    throw wrongUsage(`POSTGRES_INITDB_ARGS: ${option} is not supported: ${why}`, ['Remove the option.']);
  };
  if (initdbOption('-X|--waldir') !== undefined) refuse('--waldir', walReason);
  if (initdbOption('-D|--pgdata') !== undefined) refuse('--pgdata', 'PGDATA names the data directory');
  if ((initdbOption('-U|--username') ?? superuser) !== superuser)
    refuse('--username', 'POSTGRES_USER names the superuser');
}
