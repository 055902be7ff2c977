/** Asks the address of a node of the backup's cluster whether that node still runs there. */

import { get } from 'node:http';
import { formatConninfo } from '../../core/formats/conninfo.js';
import { parseTarget, queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { guardedConninfo } from '../../postgres/client/connection-parameters.js';
import { classifyFailure, type Failure, isSilence } from '../../postgres/client/failure.js';
import { oneLine } from '../../text/one-line.js';

export interface Probe {
  /** Null if it is not known yet. */
  readonly systemIdentifier: string | null;
  /** This host has the address of an old node, which every old node admits. */
  readonly isAdmitted: boolean;
  /** The port of the old workers' HTTP listeners. */
  readonly listenerPort: number | null;
}

const timeoutMs = 5000;

/** Says what answers there. Null if that is nothing, or provably no node of that cluster. */
export async function probeOldNode(conninfo: string, probe: Probe): Promise<string | null> {
  const { host, port, user, database } = parseTarget(conninfo);
  let answer = await identify(guardedConninfo(conninfo));
  // This host may lack the certificates that the conninfo names.
  if (typeof answer !== 'string' && ['local', 'tls'].includes(answer.kind))
    answer = await identify(
      formatConninfo(
        new Map(Object.entries({ host, port: String(port), user, dbname: database, passfile: '/dev/null' })),
      ),
    );
  if (typeof answer === 'string')
    return answer === (probe.systemIdentifier ?? answer) ? 'its server runs' : null;
  if (isSilence(answer.kind)) {
    const isLive = probe.listenerPort !== null && (await hasLiveWorker(host, probe.listenerPort));
    return isLive ? 'its server is down, but its worker runs, and may start it again' : null;
  }
  return isOtherServer(answer, probe)
    ? null
    : `a server runs there, and may be that node (${oneLine(answer.message)})`;
}

/** A refused password proves nothing, because a new host does not know the old one. */
export function isOtherServer(
  { kind, message }: Failure,
  { isAdmitted }: Pick<Probe, 'isAdmitted'>,
): boolean {
  return (
    kind === 'protocol' ||
    kind === 'missing-database' ||
    (kind === 'auth' && /role ".*" does not exist/.test(message)) ||
    (kind === 'auth' &&
      isAdmitted &&
      message.split('; other attempt: ').every((one) => one.includes('no pg_hba.conf entry')))
  );
}

function identify(conninfo: string): Promise<string | Failure> {
  const options = { applicationName: 'pgkeeper init', connectTimeoutMs: timeoutMs, ownPasswordOnly: true };
  const sql = 'select system_identifier::text as id from pg_catalog.pg_control_system()';
  return withClient(
    conninfo,
    options,
    async (client) => ((await queryWithTimeout(client, sql, [], timeoutMs)).rows[0] as { id: string }).id,
  ).catch(classifyFailure);
}

/** A worker that waits for `pgkeeper start` answers "yes" instead. */
function hasLiveWorker(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const options = { host, port, path: '/liveness', agent: false, signal: AbortSignal.timeout(timeoutMs) };
    const request = get(options, (response) => {
      response.once('data', (chunk: Buffer) => {
        resolve(chunk.toString().trim() === 'live');
        request.destroy();
      });
      response.on('error', () => resolve(false));
    });
    request.on('error', () => resolve(false)).on('close', () => resolve(false));
  });
}
