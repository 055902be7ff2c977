/** Plays a TLS handshake in memory, between a conninfo and a server with given settings. It opens no port. */
import { readFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { Duplex, PassThrough } from 'node:stream';
import { type ConnectionOptions, connect, createServer, type Server } from 'node:tls';
import { parseTlsVersion } from '../../core/formats/conninfo-rules.js';
import type { Keywords } from '../../postgres/client/connection-parameters.js';
import { tlsOptions } from '../../postgres/client/tls-options.js';
import { entryFor, hostEntriesHere } from '../../process/hosts-file.js';
import { messageOf } from '../../text/error-text.js';
import { isOn, type Values } from './needs.js';

const timeoutMs = 5000;
const defaultSuites = 'TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256';

async function serverWith(values: Values, dataDirectory: string): Promise<Server> {
  const read = async (name: string, initial = ''): Promise<Buffer | undefined> => {
    const path = values.get(name) ?? initial;
    return path === '' ? undefined : readFile(resolve(dataDirectory, path));
  };
  const ca = await read('ssl_ca_file');
  const ciphers = values.get('ssl_ciphers') ?? 'HIGH:MEDIUM:+3DES:!aNULL';
  return createServer({
    cert: await read('ssl_cert_file', 'server.crt'),
    key: await read('ssl_key_file', 'server.key'),
    ca,
    crl: ca === undefined ? undefined : await read('ssl_crl_file'),
    requestCert: ca !== undefined,
    rejectUnauthorized: false,
    minVersion: parseTlsVersion(values.get('ssl_min_protocol_version') ?? 'TLSv1.2') ?? 'TLSv1',
    maxVersion: parseTlsVersion(values.get('ssl_max_protocol_version')) ?? 'TLSv1.3',
    ciphers: `${values.get('ssl_tls13_ciphers') || defaultSuites}:${ciphers}`,
    ecdhCurve: values.get('ssl_groups') ?? values.get('ssl_ecdh_curve') ?? 'prime256v1',
    dhparam: 'auto',
    handshakeTimeout: timeoutMs,
  });
}

/** With ssl_sni, the entries of pg_hosts.conf replace the settings. Null if none of them is for `host`. */
function valuesForHost(values: Values, dataDirectory: string, host: string | undefined): Values | null {
  const entries = isOn(values, 'ssl_sni') ? hostEntriesHere(dataDirectory, values.get('hosts_file')) : [];
  if (entries.length === 0) return values;
  const files = entryFor(entries, host)?.files;
  if (files === undefined) return null;
  const names = ['ssl_cert_file', 'ssl_key_file', 'ssl_ca_file'];
  return new Map([...values, ...names.map((name, i) => [name, files[i] ?? ''] as const)]);
}

function play(server: Server, options: ConnectionOptions): Promise<string | null> {
  const [up, down] = [new PassThrough(), new PassThrough()];
  const socket = Duplex.from({ readable: down, writable: up });
  const accepted = Duplex.from({ readable: up, writable: down });
  const sides = [
    new Promise<void>((done, fail) => {
      connect({ ...options, socket }, done).on('error', fail);
    }),
    new Promise<void>((done, fail) => {
      server.on('tlsClientError', fail).on('secureConnection', (peer) => {
        peer.on('error', fail);
        // PostgreSQL lets a client go on without a certificate, but not with one that it cannot verify.
        if (peer.authorized || peer.getPeerX509Certificate() === undefined || !peer.authorizationError)
          done();
        else fail(new Error(`the client's certificate is not accepted: ${peer.authorizationError}`));
      });
      server.emit('connection', accepted);
    }),
  ];
  return Promise.all(sides)
    .then(
      () => null,
      (error: Error & { readonly reason?: string; readonly library?: string }) =>
        (error.library === undefined ? undefined : error.reason) ?? messageOf(error),
    )
    .finally(() => {
      for (const stream of [socket, accepted]) stream.on('error', () => undefined).destroy();
    });
}

/**
 * Why the handshake would fail, or null. Also null if this process cannot load the files, as with a key that
 * needs a passphrase. Whether the server can load them is the question of testStart.
 */
export async function handshakeFailure(
  client: Keywords,
  values: Values,
  dataDirectory: string,
): Promise<string | null> {
  const min = parseTlsVersion(client.get('ssl_min_protocol_version') ?? 'TLSv1.2') ?? 'TLSv1';
  const max = parseTlsVersion(values.get('ssl_max_protocol_version')) ?? 'TLSv1.3';
  if (max < min) return `they need ${min} or newer`;
  try {
    const options = tlsOptions(client);
    const chosen = valuesForHost(values, dataDirectory, options.servername);
    if (chosen === null) return `pg_hosts.conf has no entry for ${options.servername ?? '/no_sni/'}`;
    return await play(await serverWith(chosen, dataDirectory), options);
  } catch {
    return null;
  }
}
