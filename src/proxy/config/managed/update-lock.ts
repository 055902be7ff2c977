/** Keeps `proxy-config --install` and the worker's update from changing the proxies at the same time. */

import { listenOnAll } from '../../../process/abstract-socket.js';
import { hasCode } from '../../../process/files/access.js';
import type { ProxyRequest } from '../options.js';

/** Returns the function that releases the lock, or null if another process has it. It also ends with this process. */
export async function tryUpdateLock({ bind, writePort }: ProxyRequest): Promise<(() => void) | null> {
  const name = `\0pgkeeper-proxy-update-${bind?.slice(0, 60) ?? '*'}-${writePort}`;
  try {
    const servers = await listenOnAll(name, (socket) => socket.destroy());
    for (const server of servers) server.unref();
    return () => {
      for (const server of servers) server.close();
    };
  } catch (error) {
    if (hasCode(error, 'EADDRINUSE')) return null;
    throw error;
  }
}
