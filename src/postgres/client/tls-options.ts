/** Converts libpq's ssl* keywords and its files in ~/.postgresql to the options of Node's TLS client. */

import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import {
  type ConnectionOptions,
  createSecureContext,
  type PeerCertificate,
  rootCertificates,
  type SecureContextOptions,
} from 'node:tls';
import { listOf, parseTlsVersion } from '../../core/formats/conninfo-rules.js';
import { memoize } from '../../core/formats/memoize.js';
import { messageOf } from '../../text/error-text.js';
import type { Keywords } from './connection-parameters.js';
import { ConnectionError } from './failure.js';
import { openSecretFile } from './secret-files.js';
import { inHome } from './service-file.js';

/** The files are read for each connection, so that a renewed certificate is used. Only parsing is cached. */
const contextOf = memoize((json) => createSecureContext(JSON.parse(json) as SecureContextOptions));

/** Throws a ConnectionError of kind `local` that names the file at fault. */
export function tlsOptions(found: Keywords): ConnectionOptions {
  const host = listOf(found, 'host')[0] ?? '';
  const comparesName = found.get('sslmode') === 'verify-full';
  if (comparesName && host === '')
    throw local('sslmode=verify-full needs a host name to compare with the certificate; add host');
  const ca = trustedRoots(found);
  const client = clientCertificate(found);
  const context = {
    ca,
    ...(ca.length === 0 ? {} : { crl: revocationLists(found) }),
    ...client,
    minVersion: parseTlsVersion(found.get('ssl_min_protocol_version') ?? 'TLSv1.2') ?? 'TLSv1',
    maxVersion: parseTlsVersion(found.get('ssl_max_protocol_version')) ?? 'TLSv1.3',
  };
  const sendsName = host !== '' && isIP(host) === 0 && (found.get('sslsni') ?? '1').startsWith('1');
  return {
    secureContext: loading('the files of sslrootcert, sslcrl, sslcert and sslkey', () =>
      contextOf(JSON.stringify(context)),
    ),
    rejectUnauthorized: ca.length > 0,
    checkServerIdentity: (_, certificate) => (comparesName ? nameMismatch(host, certificate) : undefined),
    ...(sendsName ? { servername: host } : {}),
    ...(found.get('sslnegotiation') === 'direct' ? { ALPNProtocols: ['postgresql'] } : {}),
  };
}

function local(message: string): ConnectionError {
  return new ConnectionError('local', message);
}

function loading<T>(what: string, load: () => T): T {
  try {
    return load();
  } catch (error) {
    throw local(`could not load ${what}: ${messageOf(error)}`);
  }
}

function pathOf(found: Keywords, keyword: string, defaultName: string): string {
  return found.get(keyword) || (inHome(join('.postgresql', defaultName)) ?? '');
}

/** The files that `openssl rehash` has linked in a directory. */
function hashedFiles(directory: string, pattern: RegExp): readonly string[] {
  if (!existsSync(directory)) return [];
  const paths = readdirSync(directory).filter((name) => pattern.test(name));
  return paths.map((name) => join(directory, name)).filter((path) => existsSync(path));
}

/** Where the distributions keep OpenSSL's default roots. */
const systemBundles = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
];

function systemRoots(): readonly string[] {
  const { SSL_CERT_FILE: file, SSL_CERT_DIR: directories = '' } = process.env;
  const bundle = (file === undefined ? systemBundles : [file]).filter((path) => existsSync(path)).slice(0, 1);
  const single = directories.split(':').flatMap((directory) => hashedFiles(directory, /^[0-9a-f]{8}\.\d+$/));
  const roots = [...bundle, ...single].map((path) => readFileSync(path, 'utf8'));
  return roots.length > 0 ? roots : rootCertificates;
}

/** None means that the server is not verified. A root file that exists is used with every sslmode. */
function trustedRoots(found: Keywords): readonly string[] {
  const path = pathOf(found, 'sslrootcert', 'root.crt');
  if (path === 'system') return loading("the system's root certificates", systemRoots);
  if (existsSync(path))
    return loading(`root certificate file "${path}"`, () => {
      const text = readFileSync(path, 'utf8');
      if (!/-----BEGIN [A-Z0-9 ]*CERTIFICATE/.test(text))
        throw new Error('it has no certificate in PEM format');
      return [text];
    });
  if (!found.get('sslmode')?.startsWith('verify-')) return [];
  throw local(
    `root certificate file "${path}" does not exist; provide it, or name another with sslrootcert ` +
      "(sslrootcert=system takes the system's roots)",
  );
}

/** The files whose contents expire. They need not exist. */
export function tlsFiles(found: Keywords): {
  readonly roots: string;
  readonly certificate: string;
  readonly revocations: readonly string[];
} {
  const roots = pathOf(found, 'sslrootcert', 'root.crt');
  return {
    roots: roots === 'system' ? '' : roots,
    certificate: found.get('sslcertmode') === 'disable' ? '' : pathOf(found, 'sslcert', 'postgresql.crt'),
    revocations: revocationFiles(found) ?? [],
  };
}

export function revocationFilesIn(directory: string): readonly string[] {
  return hashedFiles(directory, /^[0-9a-f]{8}\.r\d+$/);
}

/** Null if the file is missing. libpq then ignores the directory too. */
function revocationFiles(found: Keywords): readonly string[] | null {
  const directory = found.get('sslcrldir');
  const file = directory ? (found.get('sslcrl') ?? '') : pathOf(found, 'sslcrl', 'root.crl');
  if (file !== '' && !existsSync(file)) return null;
  return [...(file === '' ? [] : [file]), ...revocationFilesIn(directory ?? '')];
}

/** With a directory, verification fails unless there is a list. */
function revocationLists(found: Keywords): readonly string[] {
  const directory = found.get('sslcrldir');
  const files = loading('the certificate revocation lists', () => revocationFiles(found));
  if (files === null) return [];
  const lists = loading('the certificate revocation lists', () =>
    files.flatMap(
      (path) =>
        readFileSync(path, 'utf8').match(/-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----/g) ?? [],
    ),
  );
  if (directory && lists.length === 0)
    throw local(`sslcrldir "${directory}" has no certificate revocation list; run openssl rehash on it`);
  return lists;
}

/** A certificate file that does not exist is no error: the server may not ask for one. */
function clientCertificate(found: Keywords): { readonly cert?: string; readonly key?: string } {
  const path = pathOf(found, 'sslcert', 'postgresql.crt');
  if (found.get('sslcertmode') === 'disable' || !existsSync(path)) return {};
  const keyPath = pathOf(found, 'sslkey', 'postgresql.key');
  return {
    cert: loading(`certificate file "${path}"`, () => readFileSync(path, 'utf8')),
    key: loading(`private key file "${keyPath}"`, () =>
      openSecretFile(keyPath, () => privateKey(keyPath, found.get('sslpassword') ?? '')),
    ),
  };
}

/** Reads PEM or DER, and returns PEM without encryption. */
function privateKey(path: string, passphrase: string): string {
  if (path.includes(':') && !existsSync(path))
    throw new Error('an sslkey in an OpenSSL engine is not supported by pgkeeper');
  const stat = statSync(path);
  if (!stat.isFile()) throw new Error('it is not a regular file');
  if ((stat.mode & (stat.uid === 0 ? 0o037 : 0o077)) !== 0)
    throw new Error('it has group or world access; use mode 0600, or 0640 if root owns it');
  const key = readFileSync(path);
  const encodings = [
    { format: 'pem' },
    { format: 'der', type: 'pkcs8' },
    { format: 'der', type: 'pkcs1' },
    { format: 'der', type: 'sec1' },
  ] as const;
  for (const encoding of encodings) {
    try {
      return String(
        createPrivateKey({ key, passphrase, ...encoding }).export({ format: 'pem', type: 'pkcs8' }),
      );
    } catch {
      // The next encoding may fit.
    }
  }
  throw new Error('it has no key in PEM or DER format, or sslpassword is missing or wrong');
}

/**
 * libpq's rule, which is not Node's: the common name counts unless the certificate has an alternative name
 * of the host's own type, DNS name or IP address.
 */
function nameMismatch(host: string, certificate: PeerCertificate): Error | undefined {
  const alternatives = (certificate.subjectaltname ?? '').split(', ');
  const ofType = (prefix: string): readonly string[] =>
    alternatives.filter((name) => name.startsWith(prefix)).map((name) => name.slice(prefix.length));
  const [dnsNames, addresses] = [ofType('DNS:'), ofType('IP Address:')];
  const isAddress = isIP(host) !== 0;
  if (isAddress && new X509Certificate(certificate.raw).checkIP(host.replace(/%.*/, '')) !== undefined)
    return undefined;
  const usesCommonName = (isAddress ? addresses : dnsNames).length === 0;
  const names = [...dnsNames, ...(usesCommonName ? [certificate.subject?.CN ?? []].flat().slice(0, 1) : [])];
  if (names.some((name) => matchesName(host.toLowerCase(), name.toLowerCase()))) return undefined;
  return new Error(`host "${host}" does not match certificate of "${[...names, ...addresses].join('", "')}"`);
}

/** A leading `*.` stands for exactly one label. */
function matchesName(host: string, name: string): boolean {
  return name === host || (name.length > 2 && name === host.replace(/^[^.]+\./, '*.'));
}
