/** Says why the standby on this host does not stream: the error, or where it is. */
import { findDataDirectory, noDataDirectoryMessage } from '../../process/data-directory.js';
import { localStreamingError } from '../connection/streaming-error.js';
import { findLatestLog } from './latest-log.js';

/** A sentence about the standby on this host, which `conninfo` leads to. */
export async function localCause(dataDirectory: string, conninfo: string): Promise<string> {
  const directory = findDataDirectory(dataDirectory);
  if (directory === null) return `The error is not known: ${noDataDirectoryMessage(dataDirectory)}.`;
  const error = await localStreamingError(directory, conninfo);
  if (error !== null) return `Its replication connection fails: ${error}`;
  const log = await findLatestLog(directory);
  return `The error is not known. See the log of the server${log === null ? '' : `, ${log}`}.`;
}
