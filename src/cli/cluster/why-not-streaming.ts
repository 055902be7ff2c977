/** The words in which commands say why a standby does not stream. They name the error, or where it is. */
import { readDataDirectory } from '../../process/data-directory.js';
import { localStreamingError } from '../connection/streaming-error.js';
import { answered, type ClusterPoll } from './cluster-poll.js';
import { latestLogOf } from './latest-log.js';

/** What the worker of that node or replica reports, to follow "does not stream". */
export function reportedCause({ nodes, replicas = [] }: ClusterPoll, name: string): string {
  const node = [...nodes, ...replicas].find(({ voter }) => voter.name === name);
  return answered(node)?.streamingError ?? unknownCause(name);
}

export function unknownCause(name: string): string {
  return `the error is not known here; it is in the PostgreSQL log of ${name}`;
}

/** A sentence about the standby on this host, which `conninfo` leads to. */
export async function localCause(dataDirectory: string, conninfo: string): Promise<string> {
  const directory = readDataDirectory(dataDirectory);
  if (typeof directory === 'string') return `The error is not known: ${directory}.`;
  const error = await localStreamingError(directory, conninfo);
  if (error !== null) return `Its replication connection fails: ${error}`;
  const log = await latestLogOf(directory);
  return `The error is not known. See the log of the server${log === null ? '' : `, ${log}`}.`;
}
