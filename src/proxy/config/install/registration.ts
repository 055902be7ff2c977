/** Finds the registered pools that no longer exist: this host's at an earlier address, and those of other hosts. */

import { addressOf } from '../../../core/detection/suspicion.js';
import { formatHostPort } from '../../../core/formats/conninfo.js';
import { show } from '../../../postgres/upkeep/pool-console.js';
import { isOwnPool } from '../../../postgres/upkeep/pool-login.js';
import { listensAt, type TcpSocket } from '../../../process/tcp-sockets.js';
import { splitConsoles } from '../../../settings/pgbouncer.js';
import { type Inspection, isLocal } from '../inspect.js';
import { consoleLogin } from './running-pool.js';

export interface OtherPools {
  /** This host's pool has left these places, or is about to. */
  readonly former: readonly string[];
  /** These do not answer. Only the operator knows whether they will return. */
  readonly silent: readonly string[];
}

/** `place` is where this host's pool is to be registered. `remembered` are its places in the saved options. */
export async function findOtherPools(
  { consoles, password }: Inspection,
  place: string | null,
  remembered: readonly string[],
  listeners: readonly TcpSocket[],
): Promise<OtherPools> {
  const judge = async (conninfo: string): Promise<readonly [string, keyof OtherPools | null]> => {
    const [at, { host = '', port = 0 }] = [formatHostPort(conninfo), addressOf(conninfo) ?? {}];
    if (isLocal(host) && listeners.some((one) => listensAt(one, host, port))) return [at, 'former'];
    // The saved options may be a copy from another host, whose pool runs.
    if ((await show(consoleLogin(conninfo, password ?? null), 'VERSION')).length > 0) return [at, null];
    return [at, remembered.includes(at) ? 'former' : 'silent'];
  };
  const others = splitConsoles(consoles).filter((one) => isOwnPool(one) && formatHostPort(one) !== place);
  const judged = await Promise.all(others.map(judge));
  const placesOf = (kind: keyof OtherPools): readonly string[] =>
    judged.filter(([, one]) => one === kind).map(([at]) => at);
  return { former: placesOf('former'), silent: placesOf('silent') };
}
