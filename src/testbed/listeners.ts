/** Gives each node of a test cluster an HTTP listener on the loopback address. */
import { freePort } from './free-port.js';

const host = '127.0.0.1';

export interface Listeners {
  /** For the cluster's option of that name. */
  readonly settingsOf: Readonly<Record<string, Readonly<Record<string, string>>>>;
  /** The address of a node's dashboard. */
  readonly dashboardOf: (name: string) => string;
}

/** `reserved`: ports that are still free, but on which servers will listen. */
export async function listenersFor(
  names: readonly string[],
  reserved: readonly number[] = [],
): Promise<Listeners> {
  const addresses = new Map<string, string>();
  for (const name of names) {
    let port = await freePort(host);
    while (reserved.includes(port)) port = await freePort(host);
    addresses.set(name, `${host}:${port}`);
  }
  return {
    settingsOf: Object.fromEntries(
      [...addresses].map(([name, address]) => [name, { 'pg_keeper.http_listen': address }]),
    ),
    dashboardOf: (name) => `http://${addresses.get(name)}/ui`,
  };
}
