/** `pgkeeper migrate`: installs or removes the SQL objects. It needs no extension files on the master. */
import { clientConfigOf } from '../../postgres/connect.js';
import { type MigrationOutcome, migrateDown, migrateUp } from '../../postgres/migrations.js';
import { type ConnectionOptions, conninfoOf } from '../connection/connection-options.js';
import { connectionFailure, connectTimeoutMs, withSession } from '../connection/session.js';
import { sqlFailure } from '../connection/sql-failure.js';
import { confirm } from '../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes } from '../terminal/exit-codes.js';
import { printJson, say } from '../terminal/output.js';

export interface MigrateOptions extends ConnectionOptions {
  readonly down?: boolean;
  readonly yes?: boolean;
  readonly json?: boolean;
}

export async function runMigrate(options: MigrateOptions): Promise<ExitCode> {
  // If several hosts are given, use the one that libpq would choose.
  const conninfo = await withSession(conninfoOf(options), async (session) => session.conninfo);
  const connection = await clientConfigOf(conninfo, {
    applicationName: 'pgkeeper migrate',
    connectTimeoutMs: connectTimeoutMs(conninfo),
  }).catch((error: unknown) => {
    throw connectionFailure(conninfo, error);
  });
  const run =
    options.down === true ? migrateDown({ connection }, confirmed(options)) : migrateUp({ connection });
  const outcome = await run.catch((error: unknown) => {
    throw sqlFailure(error);
  });
  return report(outcome, options);
}

/**
 * Asks before the registry is removed, because that ends automatic failover and deletes all events. Without a
 * terminal it does not ask: a script is assumed to mean it.
 */
function confirmed({ yes }: MigrateOptions): (nodes: readonly string[]) => Promise<void> {
  return async (nodes) => {
    const [first] = nodes;
    if (first === undefined || yes === true || !process.stdin.isTTY) return;
    say(
      `these nodes are registered: ${nodes.join(', ')}. With the registry and its events their failover goes too; the servers run on.`,
    );
    await confirm(first);
  };
}

function report(outcome: MigrationOutcome, options: MigrateOptions): ExitCode {
  if (outcome.kind === 'refused') throw new CommandFailure(exitCodes.refused, outcome.reason, [outcome.mend]);
  if (options.json === true) printJson(outcome);
  if (outcome.kind === 'nothing-to-do') say('nothing to do');
  else if (options.down === true) say(`removed: ${outcome.migrations.join(', ')}`);
  else {
    say(`installed: ${outcome.migrations.join(', ')}`);
    say('next: pgkeeper add-node NAME CONNINFO, the master first');
  }
  return exitCodes.done;
}
