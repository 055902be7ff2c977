/** Returns settings that a worker can run with, or throws a failure that lists every problem. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { missingNodeName } from '../../settings/check.js';
import { isLockedOut, type LoadedSettings } from '../../settings/load.js';
import type { Settings } from '../../settings/settings.js';
import { CommandFailure, exitCodes, wrongUsage } from '../../terminal/exit-codes.js';
import { currentInvocation, otherOwnerHint } from './server-owner.js';
import { unreachable } from './session.js';

export function usableSettings(loaded: LoadedSettings): Settings {
  const { server, ownConninfo, settings } = loaded;
  // If the server could not be asked, a missing node_name may be in files that could not be read.
  const mistakes =
    server.kind === 'asked' ? loaded.problems : loaded.problems.filter((one) => one !== missingNodeName);
  if (mistakes.length > 0) {
    const given = loaded.values.get('data_directory')?.text ?? process.env['PGDATA'];
    const hint = loaded.dataDirectory === null ? otherOwnerHint(given, currentInvocation()) : null;
    throw wrongUsage('settings that cannot be used:', [...mistakes, ...[hint ?? []].flat()]);
  }
  if (server.kind !== 'asked' && isLockedOut(server))
    throw unreachable(ownConninfo, server.failure, loaded.dataDirectory);
  if (server.kind === 'none') {
    const { message } = unreachable(ownConninfo, server.failure);
    throw new CommandFailure(
      exitCodes.cannotConnect,
      `${message}; while the server is down, its data directory is not known`,
      [
        'Give the data directory with -D, PGDATA or PGKEEPER_DATA_DIRECTORY, so that the worker can start before the server.',
      ],
    );
  }
  if (settings === null) throw wrongUsage('settings that cannot be used:', loaded.problems);
  if (settings.dataDirectory === null)
    throw wrongUsage('the data directory is not known: this role may not see it', [
      'Give it with -D, or grant the role pg_monitor.',
    ]);
  if (!existsSync(join(settings.dataDirectory, 'PG_VERSION')))
    throw wrongUsage(
      `the data directory ${settings.dataDirectory} is not here, or this user may not read it`,
      [
        'Run the worker on the host of its server, as the user that owns the data directory (or root).',
        ...[otherOwnerHint(settings.dataDirectory, currentInvocation()) ?? []].flat(),
      ],
    );
  return settings;
}
