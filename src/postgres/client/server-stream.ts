/**
 * The socket that every `pg` client of pgkeeper is given, also inside pg-listen and node-pg-migrate. It
 * negotiates TLS as libpq does and hands on only checked messages. Whatever a server sends can end this
 * connection, but never the process.
 */
import { X509Certificate } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { appendFile } from 'node:fs';
import { type NetConnectOpts, Socket } from 'node:net';
import { connect as connectTls, type PeerCertificate, TLSSocket } from 'node:tls';
import { isSocketHost } from '../../core/formats/conninfo-rules.js';
import { messageOf } from '../../text/error-text.js';
import { Authentication, type LoginMethod } from './authentication.js';
import type { Keywords } from './connection-parameters.js';
import { ConnectionError, forkError, protocolError } from './failure.js';
import { forkFailure, headerBytes, MessageReader } from './message-reader.js';
import { isName, lookUpServer, lookupTimeout } from './name-lookup.js';
import type { Target } from './node-address.js';
import { onTimeout } from './timeout.js';
import { tlsOptions } from './tls-options.js';

/** `optional` goes on without TLS if the server has none. */
export type Encryption = 'none' | 'optional' | 'required';

export interface StreamPlan {
  readonly keywords: Keywords;
  readonly target: Target;
  readonly encryption: Encryption;
  /** How long the other host may take to accept the connection. Null leaves that to the client's timeout. */
  readonly acceptTimeoutMs: number | null;
  /** That time is also the limit for the server's first byte. */
  readonly needsEarlyAnswer?: boolean;
  /** A physical replication connection, on which the server may stream WAL. */
  readonly readsWal: boolean;
  /** Must be true of the connection before anything is sent on it. */
  readonly endsAtServer?: ((socket: Socket) => boolean) | undefined;
}

const sslRequest = Buffer.from('0000000804d2162f', 'hex');

/** A leading @ names a socket in Linux's abstract namespace. */
export function socketAddress({ host, port }: Target): NetConnectOpts {
  return isSocketHost(host)
    ? { path: `${host.replace(/^@/, '\0')}/.s.PGSQL.${port}` }
    : { host, port, lookup: lookUpServer };
}

/** Has the methods and events of net.Socket that `pg` uses. `connect` is emitted after the TLS handshake. */
export class ServerStream extends EventEmitter {
  /** The server agreed to TLS, whether or not the handshake then succeeded. */
  triedTls = false;
  readonly #plan: StreamPlan;
  readonly #reader: MessageReader;
  readonly #authentication: Authentication;
  #socket = new Socket();
  #isHandshaking = false;
  #isDestroyed = false;

  constructor(plan: StreamPlan) {
    super();
    this.#plan = plan;
    this.#reader = new MessageReader(plan.readsWal);
    this.#authentication = new Authentication(plan.keywords);
    this.#watch(this.#socket);
  }

  connect(): void {
    const { target, acceptTimeoutMs: ms, needsEarlyAnswer } = this.#plan;
    const socket = this.#socket;
    if (ms !== null) {
      let hasAddress = !isName(target.host);
      socket.once('lookup', () => {
        hasAddress = true;
      });
      const late = (): void => {
        if (socket.bytesRead > 0) return;
        if (!hasAddress) return this.destroy(lookupTimeout(target.host, ms));
        const stage = socket.connecting ? 'connect' : undefined;
        const what = socket.connecting ? 'the host did not accept the connection' : 'no answer';
        this.destroy(new ConnectionError('timeout', `timeout: ${what} in ${Math.round(ms)} ms`, stage));
      };
      const cancel = onTimeout(ms, late);
      socket.once('close', cancel);
      if (needsEarlyAnswer) this.once('data', cancel);
      else socket.once('connect', cancel);
    }
    socket.once('connect', () => this.#guarded(() => this.#negotiate()));
    socket.connect(socketAddress(target));
  }

  #negotiate(): void {
    const { keywords, encryption, endsAtServer, target } = this.#plan;
    if (endsAtServer?.(this.#socket) === false)
      throw new ConnectionError('unreachable', `${target.host} does not lead to the local server`);
    const idleSeconds = Math.max(0, Number(keywords.get('keepalives_idle') ?? 0));
    this.#socket.setKeepAlive(Number(keywords.get('keepalives') ?? 1) !== 0, idleSeconds * 1000);
    if (encryption === 'none') this.#begin();
    else if (keywords.get('sslnegotiation') === 'direct') this.#handshake();
    else {
      this.#socket.once('data', (answer: Buffer) => this.#guarded(() => this.#takeTlsAnswer(answer)));
      this.#socket.write(sslRequest);
    }
  }

  /** The answer is one byte. More would be unencrypted data that somebody put before the handshake. */
  #takeTlsAnswer(answer: Buffer): void {
    const text = answer.toString('latin1');
    if (text === 'S') this.#handshake();
    else if (text !== 'N')
      throw forkFailure(answer) ?? protocolError('an invalid answer to the request for TLS');
    else if (this.#plan.encryption === 'optional') this.#begin();
    else throw new ConnectionError('tls', 'the server does not support SSL, but sslmode requires it');
  }

  #handshake(): void {
    const { keywords } = this.#plan;
    this.triedTls = true;
    const secure = connectTls({ ...tlsOptions(keywords), socket: this.#socket });
    this.#socket = secure;
    this.#isHandshaking = true;
    this.#watch(secure);
    const keyLog = keywords.get('sslkeylogfile');
    if (keyLog) secure.on('keylog', (line) => appendFile(keyLog, line, { mode: 0o600 }, () => undefined));
    secure.once('secureConnect', () =>
      this.#guarded(() => {
        this.#isHandshaking = false;
        if (keywords.get('sslnegotiation') === 'direct' && secure.alpnProtocol !== 'postgresql')
          throw protocolError('a direct TLS handshake without the ALPN protocol "postgresql"');
        this.#begin();
      }),
    );
  }

  #begin(): void {
    this.#socket.on('data', (chunk: Buffer) => this.#guarded(() => this.#receive(chunk)));
    this.emit('connect');
  }

  #receive(chunk: Buffer): void {
    this.#reader.add(chunk);
    while (!this.#isDestroyed) {
      const message = this.#reader.next(this.#authentication.isDone);
      if (message === null) return;
      if (message.toString('latin1', 0, 1) === 'R')
        this.#authentication.accept(message.subarray(headerBytes), this.triedTls);
      this.emit('data', message);
    }
  }

  /** `pg` parses and dispatches inside its `data` listener, where an exception would end the process. */
  #guarded(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.destroy(
        error instanceof ConnectionError ? error : protocolError(`a malformed message (${messageOf(error)})`),
      );
    }
  }

  #watch(socket: Socket): void {
    socket.on('error', (error: NodeJS.ErrnoException & { readonly reason?: string }) => {
      // A postmaster that cannot fork may close a local socket before the first write, and Node.js then drops its message.
      if (error.code === 'EPIPE' && socket.bytesRead === 0 && isSocketHost(this.#plan.target.host))
        return this.destroy(forkError());
      const isOfNetwork = error.syscall !== undefined || error.code === 'ECONNRESET';
      // With TLS 1.3 the server's verdict on a client certificate comes after the handshake.
      const isOfTls = this.#isHandshaking || error.code?.startsWith('ERR_SSL_') === true;
      const reason = error.reason ?? error.message;
      this.destroy(isOfTls && !isOfNetwork ? new ConnectionError('tls', `SSL error: ${reason}`) : error);
    });
    socket.on('close', () => {
      if (socket === this.#socket) this.destroy();
    });
  }

  destroy(error?: Error): void {
    if (this.#isDestroyed) return;
    this.#isDestroyed = true;
    this.#socket.destroy();
    setImmediate(() => {
      // pg-listen removes the error listeners of a client that it has given up, and `pg` then throws.
      if (error !== undefined) this.#guarded(() => this.emit('error', error));
      this.#guarded(() => this.emit('close'));
    });
  }

  get login(): LoginMethod | null {
    return this.#authentication.login;
  }

  get writable(): boolean {
    return this.#socket.writable;
  }

  write(bytes: Buffer, done?: () => void): boolean {
    return this.#socket.write(bytes, done);
  }

  end(): void {
    this.#socket.end();
  }

  cork(): void {
    this.#socket.cork();
  }

  uncork(): void {
    this.#socket.uncork();
  }

  ref(): void {
    this.#socket.ref();
  }

  unref(): void {
    this.#socket.unref();
  }

  setNoDelay(): void {
    this.#socket.setNoDelay(true);
  }

  /** The conninfo decides about keepalives, not the library. */
  setKeepAlive(): void {}

  /** The server's certificate, then its issuers. Empty without TLS. */
  serverCertificates(): readonly X509Certificate[] {
    const chain = new Set(this.#socket instanceof TLSSocket ? [this.#socket.getPeerCertificate(true)] : []);
    for (const one of chain) chain.add(one.issuerCertificate ?? one);
    return [...chain].flatMap(({ raw }) => (raw === undefined ? [] : [new X509Certificate(raw)]));
  }

  /** For channel binding. */
  getPeerCertificate(): PeerCertificate | undefined {
    return this.#socket instanceof TLSSocket ? this.#socket.getPeerCertificate() : undefined;
  }
}
