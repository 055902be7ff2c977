/** `pgkeeper replication-host`: sets the address at which the standbys replicate from a node. */

import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { setReplicationHost } from '../../cluster/requests/replication-host.js';
import { type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { checkHost } from '../../terminal/host-option.js';
import { printJson, printStderr } from '../../terminal/output.js';

export interface ReplicationHostOptions extends ConnectionOptions {
  readonly json?: boolean;
}

export async function runReplicationHost(
  node: string,
  wanted: string,
  options: ReplicationHostOptions,
): Promise<ExitCode> {
  const host = wanted === 'default' ? null : wanted;
  if (host !== null) checkHost('the address', host);
  const changed = await onMaster(conninfoOf(options), (session) => setReplicationHost(session, node, host));
  if (options.json === true) printJson({ node, replication_host: host, changed });
  const place = host ?? 'the host of its conninfo';
  printStderr(`standbys replicate from ${node} at ${place}${changed ? '' : ', as before'}`);
  return exitCodes.done;
}
