/** Makes the cluster's certificate authority (CA) and the certificates that it signs, with the program openssl. */
import { spawnSync } from 'node:child_process';
import { generateKeyPairSync, randomBytes, X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { KeyPair } from '../postgres/upkeep/authority.js';
import { borrowedUser } from './change-user.js';
import { runProgram, startAs } from './run-command.js';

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

interface Signing {
  readonly key: string;
  /** By their names in an empty folder. */
  readonly files: readonly (readonly [string, string])[];
  /** The arguments of each run of openssl. The last one writes the file `certificate`. */
  readonly runs: readonly (readonly string[])[];
}

/** Before OpenSSL 3.4, only `openssl ca` takes a start date, and it needs these files. */
function signingOf(subject: string, extensions: readonly string[], signer: KeyPair | null): Signing {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  const files = Object.entries({
    config: configuration(extensions),
    index: '',
    serial: `01${randomBytes(16).toString('hex')}\n`,
    key,
    signer: signer === null ? key : signer.certificate + signer.key,
  });
  const by = ['-keyfile', 'signer', ...(signer === null ? ['-selfsign'] : ['-cert', 'signer'])];
  const runs = [
    ['req', '-config', 'config', '-new', '-key', 'key', '-subj', `/CN=${subject}`, '-out', 'request'],
    [
      'ca',
      '-config',
      'config',
      '-batch',
      '-notext',
      '-in',
      'request',
      '-out',
      'certificate',
      ...dates,
      ...by,
    ],
  ];
  return { key, files, runs };
}

const folderPrefix = (): string => join(tmpdir(), 'pgkeeper-ca-');
const timeoutMs = 10_000;

const notRun = (why: string): Error =>
  new Error(`a certificate for TLS needs the program openssl (${why}); install it`);
const failed = (output: string): Error => new Error(`openssl could not make a certificate: ${output.trim()}`);

function sign({ key, files, runs }: Signing): KeyPair {
  const cwd = mkdtempSync(folderPrefix());
  try {
    for (const [name, text] of files) writeFileSync(join(cwd, name), text, { mode: 0o600 });
    for (const run of runs) {
      const { error, status, stderr } = startAs(borrowedUser() ?? {}, 'openssl', run, (program, args, ids) =>
        spawnSync(program, args, { cwd, env: { PATH: process.env['PATH'] }, encoding: 'utf8', ...ids }),
      );
      if (error !== undefined) throw notRun(error.message);
      if (status !== 0) throw failed(stderr);
    }
    return { certificate: readFileSync(join(cwd, 'certificate'), 'utf8'), key };
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

async function signAsync({ key, files, runs }: Signing): Promise<KeyPair> {
  const cwd = await mkdtemp(folderPrefix());
  try {
    for (const [name, text] of files) await writeFile(join(cwd, name), text, { mode: 0o600 });
    for (const run of runs) {
      const { ok, exitCode, exit, output } = await runProgram('openssl', run, {
        cwd,
        timeoutMs,
        readsAll: true,
      });
      if (!ok) throw exitCode === null ? notRun(exit) : failed(output);
    }
    return { certificate: await readFile(join(cwd, 'certificate'), 'utf8'), key };
  } finally {
    await rm(cwd, { recursive: true, force: true });
  }
}

const authorityName = 'pgkeeper CA';

/** Whether pgkeeper has made this CA, for any cluster. */
export const isOwnAuthority = ({ subject }: X509Certificate): boolean =>
  subject.startsWith(`CN=${authorityName} `);

export function newAuthority(): KeyPair {
  const extensions = ['basicConstraints = critical, CA:true, pathlen:0', 'keyUsage = critical, keyCertSign'];
  return sign(signingOf(`${authorityName} ${randomBytes(8).toString('hex')}`, extensions, null));
}

/** Whether a certificate can hold this host name or address. */
export const isCertifiable = (host: string): boolean =>
  isIP(host) === 0 ? /^\w[\w-]*(\.[\w-]+)*$/.test(host) : !host.includes('%');

const namesOf = (hosts: readonly string[]): readonly string[] =>
  [...new Set([...hosts, 'localhost', '127.0.0.1', '::1'])].filter(isCertifiable);

function serverExtensions(hosts: readonly string[]): readonly string[] {
  const names = namesOf(hosts).map((name) => `${isIP(name) === 0 ? 'DNS' : 'IP'}:${name}`);
  return ['extendedKeyUsage = serverAuth', `subjectAltName = ${names.join(',')}`];
}

/** For these hosts and for loopback. Without an authority, the certificate serves only to encrypt. */
export const issueCertificate = (
  subject: string,
  hosts: readonly string[],
  authority: KeyPair | null,
): KeyPair => sign(signingOf(subject, serverExtensions(hosts), authority));

/** For a process that must not block. */
export const issueCertificateAsync = (
  subject: string,
  hosts: readonly string[],
  authority: KeyPair,
): Promise<KeyPair> => signAsync(signingOf(subject, serverExtensions(hosts), authority));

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
