/** `pgkeeper migrate`: installs or removes the SQL objects. It needs no extension files on the master. */

import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { connectionFailure, connectTimeoutMs, withSession } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { resolveClientConfig } from '../../postgres/client/connect.js';
import { type MigrationOutcome, migrateDown, migrateUp } from '../../postgres/registry/migrations.js';
import { shellWord } from '../../terminal/command-advice.js';
import { confirm } from '../../terminal/confirmation.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { shippedFile } from '../../terminal/version.js';

export interface MigrateOptions extends ConnectionOptions {
  readonly down?: boolean;
  readonly yes?: boolean;
  readonly json?: boolean;
}

export async function runMigrate(options: MigrateOptions): Promise<ExitCode> {
  // If several hosts are given, use the one that libpq would choose.
  const conninfo = await withSession(conninfoOf(options), async (session) => session.conninfo);
  const connection = await resolveClientConfig(conninfo, {
    applicationName: 'pgkeeper migrate',
    connectTimeoutMs: connectTimeoutMs(conninfo),
  }).catch((error: unknown) => {
    throw connectionFailure(conninfo, error);
  });
  const granted: string[] = [];
  const run =
    options.down === true
      ? migrateDown({ connection }, confirmed(options))
      : migrateUp({ connection, onGrant: (role) => granted.push(role) });
  const outcome = await run.catch((error: unknown) => {
    throw sqlFailure(error);
  });
  return report(outcome, granted, options);
}

/**
 * Asks before the registry is removed, because that ends automatic failover and deletes all events. Without a
 * terminal it does not ask: a script is assumed to mean it.
 */
function confirmed({ yes }: MigrateOptions): (nodes: readonly string[]) => Promise<void> {
  return async (nodes) => {
    const [first] = nodes;
    if (first === undefined || yes === true || !process.stdin.isTTY) return;
    printStderr(
      `these nodes are registered: ${nodes.join(', ')}. Removing the registry deletes its events and ends automatic failover. The servers keep running.`,
    );
    await confirm(first);
  };
}

/** The steps that follow in docs/manual-install.md, or in docs/upgrade.md after an upgrade. */
export function nextSteps(migrations: readonly string[]): readonly string[] {
  const grants = shellWord(shippedFile('deploy/grants.sql'));
  const isFirstInstall = migrations.some((name) => name.startsWith('0001_'));
  if (!isFirstInstall)
    return [
      'next (see docs/upgrade.md):',
      `  1. Unless the workers' role is a superuser: psql -v role=ROLE -f ${grants}`,
      '  2. Run pgkeeper check on each host.',
      '  3. Restart the workers, standbys first.',
    ];
  return [
    'next (see docs/manual-install.md):',
    `  1. Create the workers' role, then set its password: psql -v role=pgkeeper -v without_password=1 -f ${grants}`,
    '  2. Start pgkeeper worker on each host.',
    "  3. Register the nodes, the master first: SELECT pgkeeper.add_node('NAME', 'CONNINFO');",
  ];
}

function report(outcome: MigrationOutcome, granted: readonly string[], options: MigrateOptions): ExitCode {
  if (outcome.kind === 'refused') throw refused(outcome.reason, [outcome.fix]);
  if (options.json === true) printJson(outcome);
  for (const role of granted) printStderr(`granted to ${role}: the rights for which it had relied on PUBLIC`);
  if (outcome.kind === 'nothing-to-do')
    printStderr(granted.length === 0 ? 'nothing to do' : 'the objects are up to date');
  else if (options.down === true) printStderr(`removed: ${outcome.migrations.join(', ')}`);
  else {
    printStderr(`installed: ${outcome.migrations.join(', ')}`);
    for (const line of nextSteps(outcome.migrations)) printStderr(line);
  }
  return exitCodes.done;
}
