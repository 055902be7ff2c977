/** Finds an upgrade that the workers are carrying out, also while the servers are down. */

import { setTimeout as delay } from 'node:timers/promises';
import { conninfoOf } from '../../cluster/connection/connection-options.js';
import { readGivenDirectory } from '../../cluster/connection/server-owner.js';
import { splitHosts } from '../../cluster/connection/session.js';
import { isAddressHere } from '../../cluster/connection/this-host.js';
import { localDirectory } from '../../cluster/polls/server-down.js';
import { parseTarget, withClient } from '../../postgres/client/connect.js';
import { isRefusal } from '../../postgres/client/refuse-client.js';
import { readServerFile } from '../../postgres/registry/cluster-settings.js';
import { type Journal, journalName, parseJournal, readJournal } from '../../process/upgrade-journal.js';
import { printStderr } from '../../terminal/output.js';
import type { UpgradeOptions } from './options.js';

export const commandSession = {
  applicationName: 'pgkeeper',
  connectTimeoutMs: 2000,
  startupTimeoutMs: 8000,
  needsEarlyAnswer: true,
} as const;

/** Between its worker and its new server, nothing listens on the master's port. */
const silenceMs = 20_000;

export interface UnderWay {
  readonly journal: Journal;
  /** The data directory on this host that has the journal. Null if it was read through a server. */
  readonly dataDirectory: string | null;
}

/** The data directory of -D, or else that of the local server which the connection options name. */
export function localDataOf(options: UpgradeOptions): string | null {
  const { dataDirectory: given } = options;
  if (given === undefined) {
    const [conninfo = ''] = splitHosts(conninfoOf(options));
    return isAddressHere(parseTarget(conninfo).host) ? (localDirectory(conninfo)?.path ?? null) : null;
  }
  return readGivenDirectory(given).path;
}

export function journalOn(conninfo: string): Promise<Journal | null> {
  return withClient(conninfo, commandSession, async (client) =>
    parseJournal(await readServerFile(client, journalName)),
  );
}

export async function findUnderWay(options: UpgradeOptions, conninfo: string): Promise<UnderWay | null> {
  const dataDirectory = localDataOf(options);
  const local = dataDirectory === null ? null : readJournal(dataDirectory);
  if (local !== null) return local.phase === 'aborted' ? null : { journal: local, dataDirectory };
  let journal: Journal | null = null;
  for (let heardAt = performance.now() - silenceMs, isTold = false; ; await delay(500)) {
    const answers = await Promise.allSettled(splitHosts(conninfo).map(journalOn));
    const journals = answers.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
    journal = journals.find((one) => one !== null && one.phase !== 'aborted') ?? null;
    if (answers.some((one) => one.status === 'rejected' && isRefusal(one.reason, 'pgkeeper-upgrade')))
      heardAt = performance.now();
    const isSilent = journals.length === 0;
    if (!isSilent || options.abort === true || performance.now() > heardAt + silenceMs) break;
    if (!isTold)
      printStderr(
        'that server is being upgraded; waiting for it (with -D DIR on its host, this shows the progress)',
      );
    isTold = true;
  }
  return journal === null ? null : { journal, dataDirectory: null };
}
