/** Asks why the standby on this host does not stream. That needs no worker. */
import { withClient } from '../../postgres/client/connect.js';
import { probeReceiver, type Receiver, readReceiver } from '../../postgres/client/receiver-probe.js';
import { accountOwning } from '../../process/accounts.js';
import { lastValue } from '../../process/configuration-file.js';
import type { DataDirectory } from '../../process/data-directory.js';
import { oneLine } from '../../text/one-line.js';

/** Where the server's libpq finds its password file and certificates. Undefined unless this is root. */
export function homeOfServer(dataDirectory: string): string | undefined {
  return process.geteuid?.() === 0 ? accountOwning(dataDirectory)?.home : undefined;
}

/** `conninfo` leads to that standby. Returns null if no error was found. */
export async function localStreamingError(
  directory: DataDirectory,
  conninfo: string,
): Promise<string | null> {
  const login = { applicationName: 'pgkeeper', connectTimeoutMs: 3000 };
  // A standby accepts no connections until it is consistent, which may need the stream.
  const receiver = await withClient(conninfo, login, readReceiver).catch(() => configuredReceiver(directory));
  const error =
    receiver === null ? null : await probeReceiver(receiver, { home: homeOfServer(directory.path) });
  return error === null ? null : oneLine(error.message);
}

function configuredReceiver({ contents }: DataDirectory): Receiver {
  return { conninfo: lastValue(contents.entries, 'primary_conninfo') ?? '', slot: '', wanted: null };
}
