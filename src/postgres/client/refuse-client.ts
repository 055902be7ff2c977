/** Answers a client of PostgreSQL in the place of a server, as one does that is starting up. */
import type { Socket } from 'node:net';

/** Tells pgkeeper's own commands who refuses. It travels as the name of the routine that raised the error. */
export type RefusalCode = 'pgkeeper-upgrade';

export function isRefusal(error: unknown, code: RefusalCode): boolean {
  return error instanceof Error && Reflect.get(error, 'routine') === code;
}

/** `packet` is the client's first. libpq shows the message, and tries its next host. */
export function refuseClient(socket: Socket, packet: Buffer, message: string, code?: RefusalCode): void {
  const asksForEncryption = packet.length === 8 && packet.readUInt16BE(4) === 1234;
  if (asksForEncryption) {
    socket.once('data', (next: Buffer) => refuseClient(socket, next, message, code)).write('N');
    return;
  }
  const fields = Buffer.from(
    `SFATAL\0VFATAL\0C57P03\0M${message}\0${code === undefined ? '' : `R${code}\0`}\0`,
  );
  const head = Buffer.from('E0000');
  head.writeUInt32BE(4 + fields.length, 1);
  socket.end(Buffer.concat([head, fields]));
}
