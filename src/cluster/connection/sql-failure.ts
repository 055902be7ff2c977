/** Turns the error of a command's SQL statement into a message, hints and an exit code. */
import { classifyFailure } from '../../postgres/client/failure.js';
import { asCommandAdvice } from '../../terminal/command-advice.js';
import { CommandFailure, type ExitCode, exitCodes } from '../../terminal/exit-codes.js';

const bySqlState: Readonly<Record<string, ExitCode>> = {
  // The registry's functions raise these codes when they refuse; see extension/sql.
  '55000': exitCodes.refused,
  '25006': exitCodes.refused,
  // A name or a server that is registered already.
  '42710': exitCodes.refused,
  '22023': exitCodes.usage,
  '22004': exitCodes.usage,
  '42622': exitCodes.usage,
  '42939': exitCodes.usage,
  '55P03': exitCodes.timeout,
  '57014': exitCodes.timeout,
  '57P01': exitCodes.cannotConnect,
};

function exitCodeOf(sqlState: string): ExitCode {
  // Class 08: the function could not reach another server.
  return bySqlState[sqlState] ?? (sqlState.startsWith('08') ? exitCodes.cannotConnect : exitCodes.failed);
}

/** The hint for missing privileges. A role that only reads the views needs fewer grants. */
export const grantsHint =
  'Use a superuser, or a role that was given the grants of deploy/grants.sql. To only read the SQL views, see docs/monitoring.md.';

/** migrate comes first, because CREATE EXTENSION needs files that the npm package does not install. */
export const installHint =
  'To install them, on the master: pgkeeper migrate -d ...; or, if the extension files are installed: CREATE EXTENSION pg_keeper CASCADE;';

const missingObject: ReadonlySet<string> = new Set(['3F000', '42P01', '42883']);

/** The work was refused because its server is a standby. The master would take it. */
export class StandbyRefusal extends CommandFailure {}

export function sqlFailure(error: unknown, privilegeHint: string = grantsHint): CommandFailure {
  if (error instanceof CommandFailure) return error;
  const { code, detail, hint, where } = error as Partial<
    Record<'code' | 'detail' | 'hint' | 'where', unknown>
  >;
  const sqlState = typeof code === 'string' ? code : '';
  const { kind, message } = classifyFailure(error);
  const hints = [detail, hint]
    .filter((text): text is string => typeof text === 'string' && text !== '')
    .map(asCommandAdvice);
  if (missingObject.has(sqlState) && /pgkeeper/.test(message)) {
    return new CommandFailure(exitCodes.failed, 'the pgkeeper objects are not in this database', [
      'If they are in another database, name it with -d.',
      installHint,
      'If they are here, they are older than this program. To upgrade them: pgkeeper migrate -d ...; or: ALTER EXTENSION pg_keeper UPDATE;',
    ]);
  }
  // Functions that query another server bring their own hint about the privilege that is missing there.
  if (kind === 'privilege' && hints.length === 0) hints.push(privilegeHint);
  const exitCode = kind === 'timeout' && sqlState === '' ? exitCodes.timeout : exitCodeOf(sqlState);
  // The context of an error names the function that raised it, in any language.
  const Kind = /\brefuse_on_standby\(/.test(String(where)) ? StandbyRefusal : CommandFailure;
  return new Kind(exitCode, asCommandAdvice(message), hints);
}
