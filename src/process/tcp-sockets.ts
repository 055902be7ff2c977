/** This host's TCP sockets as /proc shows them, and the processes that have them. */
import { readdirSync } from 'node:fs';
import { SocketAddress } from 'node:net';
import { endianness } from 'node:os';
import { readStat } from './process-stat.js';
import { readFileOrEmpty } from './read-file-or-empty.js';
import { openFilesOf } from './socket-owners.js';

export interface TcpSocket {
  /** The local address. */
  readonly host: string;
  readonly port: number;
  readonly peerHost: string;
  readonly peerPort: number;
  /** Otherwise it is connected. */
  readonly isListening: boolean;
  /** As /proc/PID/fd shows the socket. */
  readonly file: string;
}

const [established, listening] = ['01', '0A'];

export const isWildcard = (host: string): boolean => host === '0.0.0.0' || host === '::';

/** The kernel prints an address as words of 32 bits, in the processor's byte order. */
function hostOf(hex: string): string {
  const bytes = Buffer.from(hex, 'hex');
  if (endianness() === 'LE') bytes.swap32();
  if (bytes.length === 4) return bytes.join('.');
  const address = bytes.toString('hex').replace(/(.{4})(?!$)/g, '$1:');
  return new SocketAddress({ address, family: 'ipv6' }).address;
}

export function tcpSockets(): readonly TcpSocket[] {
  return ['/proc/net/tcp', '/proc/net/tcp6']
    .flatMap((path) => readFileOrEmpty(path).split('\n'))
    .map((line) => line.trim().split(/\s+/))
    .filter((row) => row[3] === established || row[3] === listening)
    .map(socketOfRow);
}

/** `row` has the words of a line of /proc/net/tcp. */
export function socketOfRow(row: readonly string[]): TcpSocket {
  const [host = '', port = ''] = row[1]?.split(':') ?? [];
  const [peerHost = '', peerPort = ''] = row[2]?.split(':') ?? [];
  return {
    host: hostOf(host),
    port: Number.parseInt(port, 16),
    peerHost: hostOf(peerHost),
    peerPort: Number.parseInt(peerPort, 16),
    isListening: row[3] === listening,
    file: `socket:[${row[9]}]`,
  };
}

export function socketsOf(pids: readonly number[]): readonly TcpSocket[] {
  const files = new Set(pids.flatMap(openFilesOf));
  return tcpSockets().filter(({ file }) => files.has(file));
}

/** Whether a listener takes connections to that place, or is in the way of another listener there. */
export function listensAt(socket: TcpSocket, host: string, port: number): boolean {
  const overlaps = socket.host === host || isWildcard(socket.host) || isWildcard(host);
  return socket.isListening && socket.port === port && overlaps;
}

export function childrenOf(parent: number): readonly number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => readStat(pid)?.parent === parent);
}
