/** What the data directory of `pgkeeper run` holds, and whether it is this node's. */

import { join } from 'node:path';
import { parseTarget } from '../postgres/client/connect.js';
import { readIdentity } from '../process/control-file.js';
import { holdsNoServer } from '../process/copy/replacement.js';
import { readUnfinished } from '../process/copy/unfinished-data.js';
import { findDataDirectory } from '../process/data-directory.js';
import { removeEntry, replaceFile } from '../process/files/durable.js';
import { allSystemInstallations, findInstallation, readAnyInstallation } from '../process/find-postgres.js';
import { knownNodes } from '../process/known-nodes.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { lastBinDirectory } from '../process/start-configuration.js';
import { readJournal } from '../process/upgrade-journal.js';
import { hasNoData } from '../restore/recovery/leftovers.js';
import { readRestored } from '../restore/recovery/restore.js';
import { nodeNameIn } from '../settings/lost-lines/on-host.js';
import { refused } from '../terminal/exit-codes.js';
import type { RunOptions } from './options.js';
import { peersText, peerText } from './peer-list.js';
import { type PeerAnswer, runningIn } from './peers.js';

/** `copying`: a first copy was interrupted, or a node was emptied. `creating`: the creation of the cluster was interrupted. */
export type Contents = 'empty' | 'copying' | 'creating' | 'node';

/** Exists from before the first node has data until it is registered. It has the node's name, because a copy takes it along. */
const markIn = (folder: string): string => join(folder, 'pgkeeper.creating');

export function markCreating(folder: string, { name }: RunOptions): void {
  replaceFile(markIn(folder), name);
}

export function forgetCreating(dataDirectory: string): void {
  removeEntry(markIn(dataDirectory));
}

const wrongVolume = 'Give this node its own volume, or an empty one: it then copies the master.';

export function contentsOf(options: RunOptions): Contents {
  const { dataDirectory, name } = options;
  const isUnfinished = readUnfinished(dataDirectory) !== null;
  if (isUnfinished && knownNodes(dataDirectory).length === 0) return 'copying';
  if (hasNoData(dataDirectory)) return 'empty';
  if (holdsNoServer(dataDirectory)) return 'copying';
  if (readRestored(dataDirectory) !== null) return 'creating';
  const directory = findDataDirectory(dataDirectory);
  if (directory === null)
    throw refused(`${dataDirectory} is not empty, and is not a PostgreSQL data directory`, [
      'Give an empty subfolder of the volume with -D.',
    ]);
  const named = nodeNameIn(directory);
  if (named === undefined)
    throw refused(`${dataDirectory} holds a server that is not a node of pgkeeper`, [
      wrongVolume,
      'To make a cluster of these data, take a base backup of that server, and give it with --from-backup.',
    ]);
  if (named !== name)
    throw refused(`${dataDirectory} holds the data of the node ${named}, and this is ${name}`, [wrongVolume]);
  return readFileOrEmpty(markIn(dataDirectory)) === name ? 'creating' : 'node';
}

/** The folder of the programs that can run these data, also if their version is unknown. */
export function programsForData({ dataDirectory, binDirectory }: RunOptions): string {
  const major = Number.parseInt(readFileOrEmpty(join(dataDirectory, 'PG_VERSION')), 10);
  const given =
    binDirectory === undefined
      ? null
      : readAnyInstallation(binDirectory, (message) => refused(`--bin-directory: ${message}`));
  const last = lastBinDirectory(dataDirectory);
  const first = given ?? (last ? findInstallation(last) : null);
  if (first?.major === major) return first.binDirectory;
  const found = given === null ? allSystemInstallations() : [given];
  const fit = found.find((one) => one.major === major);
  if (fit !== undefined) return fit.binDirectory;
  const here = found.map(({ version }) => version).join(', ') || 'none';
  throw refused(`${dataDirectory} holds data of PostgreSQL ${major}, and the programs here are of ${here}`, [
    `Run every node with the programs of ${major} again, and with those of the new version beside them.`,
    'Then run pgkeeper upgrade --new-bin DIR on one node (docs/major-upgrade.md).',
  ]);
}

/** A rewind, a copy and an upgrade leave pg_control in any state. The worker completes them. */
export function refuseDamagedData({ dataDirectory }: RunOptions): void {
  const { fault } = readIdentity(dataDirectory);
  if (fault !== null && readUnfinished(dataDirectory) === null && readJournal(dataDirectory) === null)
    throw refused(fault, [
      `If that cannot be repaired and another node has the data, move ${dataDirectory} away. This node then copies the master.`,
    ]);
}

/** One peer proves nothing, because the wrong volume may be its own. */
export const isMajority = (some: readonly PeerAnswer[], { peers }: RunOptions): boolean =>
  some.length > peers.length / 2;

export function refuseOtherCluster(options: RunOptions, answers: readonly PeerAnswer[]): void {
  const { dataDirectory } = options;
  // During a major upgrade, the nodes have different system identifiers.
  const identifier =
    readJournal(dataDirectory) === null ? readIdentity(dataDirectory).systemIdentifier : null;
  const others = runningIn(answers).filter((one) => one.identifier !== identifier);
  const [other] = others;
  if (identifier === null || other === undefined || !isMajority(others, options)) return;
  throw refused(
    `${dataDirectory} holds another cluster than ${peersText(others.map(({ peer }) => peer))} do: its system identifier is ${identifier}, not ${other.identifier}`,
    [wrongVolume, 'If the volume is right, correct --peers.'],
  );
}

export function refuseOtherAddress({ dataDirectory, name, self }: RunOptions): void {
  const registered = knownNodes(dataDirectory).find((node) => node.name === name);
  if (registered === undefined) return;
  const { calledHost: host, port } = parseTarget(registered.conninfo);
  if (host.toLowerCase() !== self.host || port !== self.port)
    throw refused(
      `${name} is registered at ${peerText({ host, port })}, and --peers has it at ${peerText(self)}`,
      ['Correct --peers, or give this node its own volume.'],
    );
}
