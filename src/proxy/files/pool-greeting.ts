/** Asks pools whether they offer TLS, and with which certificate, as a client does before its login. */
import type { X509Certificate } from 'node:crypto';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { addressOf } from '../../core/detection/suspicion.js';

const sslRequest = Buffer.from('0000000804d2162f', 'hex');
const timeoutMs = 2000;

/** True if every pool that answers offers TLS. Null if no pool answers. */
export async function poolsOfferTls(conninfos: readonly string[]): Promise<boolean | null> {
  const answers = (await Promise.all(conninfos.map(offersTls))).filter((answer) => answer !== null);
  return answers.length === 0 ? null : answers.every(Boolean);
}

function offersTls(conninfo: string): Promise<boolean | null> {
  const address = addressOf(conninfo);
  if (address === null) return Promise.resolve(null);
  const socket = connect({ ...address, timeout: timeoutMs }, () => socket.write(sslRequest));
  return new Promise<boolean | null>((resolve) => {
    socket.on('data', (answer) => resolve(answer.toString('latin1', 0, 1) === 'S'));
    for (const event of ['error', 'timeout', 'close']) socket.on(event, () => resolve(null));
  }).finally(() => socket.destroy());
}

/** Null if the pool does not answer, or has no TLS. */
export function certificateOfPool(conninfo: string): Promise<X509Certificate | null> {
  const address = addressOf(conninfo);
  if (address === null) return Promise.resolve(null);
  const socket = connect({ ...address, timeout: timeoutMs }, () => socket.write(sslRequest));
  return new Promise<X509Certificate | null>((resolve) => {
    socket.once('data', (answer) => {
      if (answer.toString('latin1') !== 'S') return resolve(null);
      const tls = connectTls({ socket, rejectUnauthorized: false }, () =>
        resolve(tls.getPeerX509Certificate() ?? null),
      ).on('error', () => resolve(null));
    });
    for (const event of ['error', 'timeout', 'close']) socket.on(event, () => resolve(null));
  }).finally(() => socket.destroy());
}
