/** The refusal of a port that is in use. */
import { readPidFile } from '../../process/pid-file.js';
import { runningDataDirectories } from '../../process/processes.js';
import { refused } from '../../terminal/exit-codes.js';
import { shellWord } from '../../text/shell-word.js';

/** The data directories of the running servers that listen on `port`, as far as this user may see them. */
function serversOn(address: string, port: number): readonly string[] {
  const listening = runningDataDirectories().flatMap((directory) => {
    // The address is empty if the server has only a Unix socket.
    const { port: itsPort, listenAddress: firstAddress } = readPidFile(directory);
    return Number(itsPort) === port && firstAddress !== '' ? [{ directory, firstAddress }] : [];
  });
  // Servers with different addresses can share a port.
  const atAddress = listening.filter(({ firstAddress }) => firstAddress === address);
  return (atAddress.length > 0 ? atAddress : listening).map(({ directory }) => directory);
}

/** A server on the port is usually the one that was meant, and -D has a mistake, such as another version. */
export function portInUse(address: string, port: number): Error {
  const directories = serversOn(address, port);
  if (directories.length === 0)
    return refused(`port ${port} is in use on this host`, [
      'If a PostgreSQL server uses it and you meant that server, give its data directory with -D.',
      'Otherwise stop the program that uses it, or give another port with --port.',
    ]);
  const servers = directories.map((directory) => `the PostgreSQL server in ${directory}`).join(' and ');
  const options = directories.map((directory) => `-D ${shellWord(directory)}`).join(' or ');
  return refused(`port ${port} is in use on this host, by ${servers}`, [
    `If you meant that server, run the command again with ${options}`,
  ]);
}
