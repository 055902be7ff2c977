/** Checks an address that the operator has typed. */

import { isIP } from 'node:net';
import { wrongUsage } from './exit-codes.js';

/** `what` names the flag or argument. */
export function checkHost(what: string, host: string): void {
  if (isIP(host) === 0 && !/^\w[\w.-]{0,252}$/.test(host))
    throw wrongUsage(`${what} "${host}": give one IP address or host name`);
  if (host === '0.0.0.0' || host === '::')
    throw wrongUsage(`${what} ${host}: give the address at which the other nodes reach this one`);
}
