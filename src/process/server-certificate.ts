/** Keeps the certificate that pgkeeper makes for a server, in the data directory. It travels with every copy. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { parseCertificates } from '../postgres/client/end-dates.js';
import type { KeyPair } from '../postgres/upkeep/authority.js';
import { isCurrent, issueCertificate, issueCertificateAsync } from './certificates.js';
import { hasCode } from './files/access.js';
import { replaceFile } from './files/durable.js';
import { replaceFileAsync } from './files/durable-async.js';

/** One file has the certificate and its key, so that one rename replaces both. */
export const serverCertificateName = 'pgkeeper.server.pem';
const subject = 'pgkeeper node';

export const ownCertificateSettings = {
  ssl_cert_file: serverCertificateName,
  ssl_key_file: serverCertificateName,
};

export const namesOwnCertificate = (file: string | null | undefined): boolean =>
  file === serverCertificateName;

/** Debian and Ubuntu make that self-signed certificate on each host. */
export const namesThrowAwayCertificate = (file: string): boolean =>
  basename(file) === 'ssl-cert-snakeoil.pem';

/** The certificate is self-signed. It lets the server start, and `renewCertificate` then replaces it. */
export function writeFirstCertificate(folder: string, hosts: readonly string[]): void {
  const { certificate, key } = issueCertificate(subject, hosts, null);
  replaceFile(join(folder, serverCertificateName), certificate + key);
}

/** Lets a server start whose data come from a backup that is older than its certificate. */
export function provideMissingCertificate(
  folder: string,
  setting: (name: string) => string | undefined,
): void {
  if (namesOwnCertificate(setting('ssl_cert_file')) && !existsSync(join(folder, serverCertificateName)))
    writeFirstCertificate(folder, []);
}

/** Returns true if the server must reload. A certificate that the operator has put into the file stays. */
export async function renewCertificate(
  folder: string,
  hosts: readonly string[],
  authority: KeyPair,
): Promise<boolean> {
  const path = join(folder, serverCertificateName);
  const text = await readFile(path, 'utf8').catch((error: unknown) =>
    hasCode(error, 'ENOENT') ? '' : Promise.reject(error),
  );
  const [present] = parseCertificates(text);
  if (present && (present.subject !== `CN=${subject}` || isCurrent(present, hosts, authority))) return false;
  const { certificate, key } = await issueCertificateAsync(subject, hosts, authority);
  await replaceFileAsync(path, certificate + key);
  return true;
}
