/** Makes a local server read its configuration files, without a connection. */
import { runningPostmaster } from './postmaster.js';

export async function reloadBySignal(dataDirectory: string): Promise<void> {
  const postmaster = await runningPostmaster(dataDirectory);
  if (postmaster === null) throw new Error(`the server in ${dataDirectory} does not run`);
  process.kill(postmaster.pid, 'SIGHUP');
  // The postmaster reads the files before it accepts its next connection, but only once it has the signal.
  await new Promise((done) => setTimeout(done, 200));
}
