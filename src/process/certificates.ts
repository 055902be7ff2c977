/** Makes the cluster's certificate authority (CA) and the certificates that it signs, with the program openssl. */
import { spawnSync } from 'node:child_process';
import { generateKeyPairSync, randomBytes, X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { KeyPair } from '../postgres/upkeep/authority.js';

/** No clock can be outside these dates. The second is RFC 5280's value for a certificate that never expires. */
const dates = ['-startdate', '19700101000000Z', '-enddate', '99991231235959Z'];

const configuration = (extensions: readonly string[]): string => `[req]
distinguished_name = names
[names]
commonName = supplied
[ca]
default_ca = own
[own]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
policy = names
x509_extensions = extensions
[extensions]
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
${extensions.join('\n')}
`;

/** Before OpenSSL 3.4, only `openssl ca` takes a start date, and it needs these files. */
function sign(subject: string, extensions: readonly string[], signer: KeyPair | null): KeyPair {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  const cwd = mkdtempSync(join(tmpdir(), 'pgkeeper-ca-'));
  const openssl = (command: string, ...args: readonly string[]): string => {
    const { error, status, stdout, stderr } = spawnSync('openssl', [command, '-config', 'config', ...args], {
      cwd,
      env: { PATH: process.env['PATH'] },
      encoding: 'utf8',
    });
    if (error !== undefined)
      throw new Error(`a certificate for TLS needs the program openssl (${error.message}); install it`);
    if (status !== 0) throw new Error(`openssl could not make a certificate: ${stderr.trim()}`);
    return stdout;
  };
  try {
    const files = {
      config: configuration(extensions),
      index: '',
      serial: `01${randomBytes(16).toString('hex')}\n`,
      key,
      signer: signer === null ? key : signer.certificate + signer.key,
    };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text, { mode: 0o600 });
    openssl('req', '-new', '-key', 'key', '-subj', `/CN=${subject}`, '-out', 'request');
    const by = ['-keyfile', 'signer', ...(signer === null ? ['-selfsign'] : ['-cert', 'signer'])];
    return { certificate: openssl('ca', '-batch', '-notext', '-in', 'request', ...dates, ...by), key };
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

export function newAuthority(): KeyPair {
  const extensions = ['basicConstraints = critical, CA:true, pathlen:0', 'keyUsage = critical, keyCertSign'];
  return sign(`pgkeeper CA ${randomBytes(8).toString('hex')}`, extensions, null);
}

/** Whether a certificate can hold this host name or address. */
export const isCertifiable = (host: string): boolean =>
  isIP(host) === 0 ? /^\w[\w-]*(\.[\w-]+)*$/.test(host) : !host.includes('%');

const namesOf = (hosts: readonly string[]): readonly string[] =>
  [...new Set([...hosts, 'localhost', '127.0.0.1', '::1'])].filter(isCertifiable);

/** For these hosts and for loopback. Without an authority, the certificate serves only to encrypt. */
export function issueCertificate(
  subject: string,
  hosts: readonly string[],
  authority: KeyPair | null,
): KeyPair {
  const names = namesOf(hosts).map((name) => `${isIP(name) === 0 ? 'DNS' : 'IP'}:${name}`);
  return sign(subject, ['extendedKeyUsage = serverAuth', `subjectAltName = ${names.join(',')}`], authority);
}

export const isSignedBy = (certificate: X509Certificate, authority: string): boolean =>
  certificate.verify(new X509Certificate(authority).publicKey);

/** True if `issueCertificate` would give nothing better. */
export function isCurrent(
  certificate: X509Certificate,
  hosts: readonly string[],
  authority: KeyPair,
): boolean {
  const hasName = (name: string): boolean =>
    (isIP(name) === 0 ? certificate.checkHost(name) : certificate.checkIP(name)) !== undefined;
  return isSignedBy(certificate, authority.certificate) && namesOf(hosts).every(hasName);
}
