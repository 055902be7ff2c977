/** Recognises the command line of another failover manager, in a process or in a unit. Pure. */
import { basename, resolve } from 'node:path';

export type ManagerProgram = 'patroni' | 'repmgrd' | 'pg_autoctl';

export interface Launch {
  readonly program: ManagerProgram;
  /** Patroni's or repmgr's configuration, or pg_autoctl's data directory. Null if the command does not show it. */
  readonly path: string | null;
  /** Relative paths start here. */
  readonly workingDirectory: string;
  readonly environment: ReadonlyMap<string, string>;
}

const programs: readonly ManagerProgram[] = ['patroni', 'repmgrd', 'pg_autoctl'];
/** The words that may stand before the program: an interpreter, a wrapper, and their options. */
const prefix = /^((platform-)?python[\d.]*|env|exec|(ba|da)?sh|-.*|\w+=.*)$/;
/** With these, the program prints something and exits. */
const briefOption = /^(--(version|help|validate-config|generate-(sample-)?config)|-h|-V)$/;

export function launchOf(
  words: readonly string[],
  workingDirectory: string,
  environment: ReadonlyMap<string, string>,
): Launch | null {
  const at = words.findIndex((word) => !prefix.test(word.startsWith('/') ? basename(word) : word));
  const name = basename(words[at] ?? '').replace(/(\.py|:.*)$/, '');
  const program = programs.find((one) => one === name);
  const args = words.slice(at + 1);
  if (program === undefined || args.some((word) => briefOption.test(word))) return null;
  if (program === 'pg_autoctl' && !args.some((word) => word === 'run' || word === '--run')) return null;
  const given = pathIn(program, args) ?? (program === 'pg_autoctl' ? environment.get('PGDATA') : undefined);
  const path = given === undefined ? null : resolve(workingDirectory, given);
  return { program, path, workingDirectory, environment };
}

function pathIn(program: ManagerProgram, args: readonly string[]): string | undefined {
  if (program === 'patroni') return args.find((word) => !word.startsWith('-'));
  const flag = program === 'repmgrd' ? /^(-f|--config-file(=|$))/ : /^(-D|--pgdata(=|$))/;
  const at = args.findIndex((word) => flag.test(word));
  return at < 0 ? undefined : args[at]?.replace(flag, '') || args[at + 1];
}
