/**
 * Finds this host's TCP connections whose peer does not acknowledge the data that waits for it. Keepalives do not cover
 * those, and Linux gives up only after 15 minutes. A live peer that has merely stopped reading still answers each probe.
 */

import { readFile } from 'node:fs/promises';
import { readFileOrEmpty } from './read-file-or-empty.js';
import { socketOfRow, type TcpSocket } from './tcp-sockets.js';

export interface UnansweredSocket extends TcpSocket {
  /** Since the first poll that found it so. */
  readonly unansweredMs: number;
}

interface Sighting {
  readonly since: number;
  /** Retransmissions and probes since the last answer. */
  readonly tries: number;
  readonly queuedBytes: number;
}

/** An established connection with queued data. Its groups are the bytes, the retransmissions and the probes. */
const rowWithData = /^ *\d+: \S+ \S+ 01 (?!0{8})(\w{8}):\w{8} \S+ (\w{8}) +\d+ +(\d+) .*/gm;

/** Probes can be two minutes apart, so a single lost packet must not count. */
const minTries = 2;

/** Not every kernel counts every kind of retransmission. */
const maxPauseMs = 60_000;

/** Empty if the kernel lacks one of these counters. */
function readTimeoutCounts(): string {
  const [names = [], values = []] = readFileOrEmpty('/proc/net/netstat')
    .split('\n', 2)
    .map((line) => line.split(' '));
  const counts = ['TCPTimeouts', 'TCPWinProbe'].map((name) => values[names.indexOf(name)]);
  return counts.includes(undefined) ? '' : counts.join();
}

export class UnansweredSockets {
  /** By the socket's file. */
  #sightings = new Map<string, Sighting>();

  #scanned = { counts: '', until: 0 };

  /** Some connection has an unanswered packet, so the next poll should come soon. */
  get hasSuspects(): boolean {
    return this.#sightings.size > 0;
  }

  /** The list of sockets is a scan of a large table, so it is read only after the kernel has counted a timeout or a probe. */
  async poll(): Promise<readonly UnansweredSocket[]> {
    const [counts, now] = [readTimeoutCounts(), performance.now()];
    if (!this.hasSuspects && counts === this.#scanned.counts && now < this.#scanned.until) return [];
    this.#scanned = { counts, until: counts === '' ? now : now + maxPauseMs };
    const read = (path: string): Promise<string> => readFile(path, 'latin1').catch(() => '');
    const text = (await read('/proc/net/tcp')) + (await read('/proc/net/tcp6'));
    return this.take(text, performance.now());
  }

  /** `text` is that of /proc/net/tcp. */
  take(text: string, now: number): readonly UnansweredSocket[] {
    const former = this.#sightings;
    this.#sightings = new Map();
    return [...text.matchAll(rowWithData)].flatMap(([row, bytes = '', retransmissions = '', probes]) => {
      const tries = Number.parseInt(retransmissions, 16) + Number(probes);
      if (tries === 0) return [];
      const [socket, queuedBytes] = [socketOfRow(row.trim().split(/\s+/)), Number.parseInt(bytes, 16)];
      const last = former.get(socket.file);
      const isSameSilence = last !== undefined && tries >= last.tries && queuedBytes >= last.queuedBytes;
      const since = isSameSilence ? last.since : now;
      this.#sightings.set(socket.file, { since, tries, queuedBytes });
      return tries < minTries ? [] : { ...socket, unansweredMs: now - since };
    });
  }
}

/** Whether that peer has left its data unanswered for `limitMs`. */
export function isLostPeer(
  sockets: readonly UnansweredSocket[],
  peer: { readonly host: string; readonly port: number },
  limitMs: number,
): boolean {
  return sockets.some(
    ({ peerHost, peerPort, unansweredMs }) =>
      peerHost === peer.host && peerPort === peer.port && unansweredMs >= limitMs,
  );
}
