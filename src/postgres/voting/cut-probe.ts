/**
 * Detects the end of a network cut with bare TCP connections. The kernel accepts a connection however busy
 * the server is, so a slow server does not look like a cut. It costs that server one connection, which is
 * closed before authentication.
 */
import { connect, isIP, type Socket } from 'node:net';
import type { Target } from '../client/node-address.js';

/** The kernel repeats a SYN after 1 s. A probe ends before that, so only its first SYN can be answered. */
const probeLifeMs = 900;

/**
 * Starts a probe every `everyMs` until one is accepted. Returns true if that was not the first one: the
 * server was unreachable, and is reachable again. On a link that is only slow, the first probe wins. Returns
 * false when aborted.
 */
export function untilCutEnds({ host, port }: Target, everyMs: number, signal: AbortSignal): Promise<boolean> {
  if (signal.aborted) return Promise.resolve(false);
  return new Promise((resolve) => {
    const probes = new Set<Socket>();
    let isFirstAccepted = false;
    let isResolving = false;
    const finish = (): void => {
      clearInterval(timer);
      signal.removeEventListener('abort', finish);
      for (const probe of probes) probe.destroy();
      resolve(!isFirstAccepted && !signal.aborted);
    };
    const start = (): Socket => {
      const probe = connect({ host, port, timeout: probeLifeMs });
      probes.add(probe);
      // A name lookup cannot be cancelled, and occupies a thread of Node's small pool. So only one may run.
      isResolving = isIP(host) === 0;
      probe.once('lookup', () => {
        isResolving = false;
      });
      probe.on('error', () => undefined);
      probe.once('timeout', () => probe.destroy());
      probe.once('close', () => probes.delete(probe));
      // A late event loop gets several results in one turn, and the first probe's may be among them.
      probe.once('connect', () => setImmediate(finish));
      return probe;
    };
    const timer = setInterval(() => isResolving || start(), everyMs);
    signal.addEventListener('abort', finish);
    start().once('connect', () => {
      isFirstAccepted = true;
    });
  });
}
