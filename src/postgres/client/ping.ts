/** Asks a postmaster for a new process, without a login. */
import { connect } from 'node:net';
import type { Target } from './node-address.js';
import { socketAddress } from './server-stream.js';
import { onTimeout } from './timeout.js';

/**
 * Connects and sends nothing. The new backend then exits without a complaint, before it takes any lock. True if it
 * has closed the connection in time. Never rejects.
 */
export function pingPostmaster(target: Target, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(socketAddress(target));
    const cancel = onTimeout(timeoutMs, () => socket.destroy());
    socket.on('error', () => undefined);
    socket.once('close', () => {
      cancel();
      resolve(socket.readableEnded);
    });
    socket.resume().end().unref();
  });
}
