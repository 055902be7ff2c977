/** What pgBackRest's file must say about a server that `init` or `join` is yet to make or to change. */

import { existsSync, realpathSync } from 'node:fs';
import type { Place } from '../../backup/setup/config-text.js';
import { type LocalHost, placeAt, placeOf } from '../../backup/setup/local-host.js';
import type { SettingValues } from '../../host/machine/options.js';
import { isRunning } from '../../host/node/local-server.js';
import { pidFilePath } from '../../process/pid-file.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { parseList } from '../../text/setting-values.js';

/** `settings` are those that the command writes. */
export function plannedPlace(host: LocalHost, settings: SettingValues, repository: string): Place {
  const present = placeOf(
    { directory: host.directory, dataDirectory: pathInServer(host.dataDirectory) },
    repository,
  );
  const { port, unix_socket_directories: sockets } = settings;
  const planned = placeAt(sockets === undefined ? '' : (parseList(sockets)[0] ?? ''), port);
  return {
    ...present,
    ...(port === undefined ? {} : { port: planned.port }),
    ...(sockets === undefined ? {} : { socketFolder: planned.socketFolder }),
  };
}

/** pgBackRest compares its path with the server's as text, and -D may be a link. The server's user can write that line. */
function pathInServer(dataDirectory: string): string {
  if (!isRunning(dataDirectory)) return dataDirectory;
  const named = readFileOrEmpty(pidFilePath(dataDirectory)).split('\n')[1] ?? '';
  const isSame =
    /^\/\P{Cc}*$/u.test(named) && existsSync(named) && realpathSync(named) === realpathSync(dataDirectory);
  return isSame ? named : dataDirectory;
}
