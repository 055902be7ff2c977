/**
 * Stands down the guard that a dead worker left behind. A command that has fenced the server calls this
 * before it starts the server as a standby. Otherwise that guard would kill the server during the command.
 */
import { connect } from 'node:net';
import { encodeOrder, guardMeeting } from './guard-protocol.js';

const timeoutMs = 1000;

/** Also resolves if there is no guard. */
export function standDownGuard(dataDirectory: string): Promise<void> {
  if (process.platform !== 'linux') return Promise.resolve();
  const { socket: path, secret } = guardMeeting(dataDirectory);
  return new Promise((resolve) => {
    const socket = connect({ path });
    const done = () => {
      clearTimeout(timer);
      socket.destroy();
      resolve();
    };
    const timer = setTimeout(done, timeoutMs);
    socket.once('error', done);
    socket.once('close', done);
    socket.once('connect', () => {
      socket.end(encodeOrder({ kind: 'stand-down' }, performance.now(), secret));
    });
  });
}
