/** Creates a small certificate authority with openssl, and the files that the TLS tests use. */
import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, copyFileSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** Server certificates by file name: the common name, and the alternative names if any. */
const servers: Readonly<Record<string, readonly [commonName: string, alternatives?: string]>> = {
  server: ['127.0.0.1'],
  named: ['cn.invalid', 'DNS:db.invalid,DNS:*.wild.invalid'],
  mixed: ['127.0.0.1', 'DNS:db.invalid'],
  addressed: ['127.0.0.1', 'IP:127.0.0.2'],
};

/** The client certificate is for the role `by_cert`. revoked.crl and crls/ revoke server.crt. */
export function makeCertificates(folder: string): void {
  const openssl = (words: string): Buffer =>
    execFileSync('openssl', words.split(' '), { cwd: folder, stdio: 'pipe' });
  const make = (name: string, commonName: string, more = ''): Buffer =>
    openssl(
      'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 ' +
        `-subj /CN=${commonName} -keyout ${name}.key -out ${name}.crt${more}`,
    );
  const signed = ' -CA ca.crt -CAkey ca.key';
  make('ca', 'ca');
  make('other', 'other');
  make('client', 'by_cert', signed);
  const { uid, gid } = statSync(folder);
  for (const [name, [commonName, alternatives]] of Object.entries(servers)) {
    make(
      name,
      commonName,
      signed + (alternatives === undefined ? '' : ` -addext subjectAltName=${alternatives}`),
    );
    chownSync(join(folder, `${name}.key`), uid, gid);
  }
  openssl('pkey -in client.key -outform DER -out client.der');
  openssl('pkey -in client.key -aes128 -passout pass:phrase -out locked.key');
  copyFileSync(join(folder, 'client.key'), join(folder, 'open.key'));
  for (const [name, mode] of Object.entries({ 'client.der': 0o600, 'locked.key': 0o600, 'open.key': 0o644 }))
    chmodSync(join(folder, name), mode);
  writeFileSync(join(folder, 'index'), '');
  writeFileSync(join(folder, 'ca.cnf'), '[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\n');
  const authority = 'ca -config ca.cnf -cert ca.crt -keyfile ca.key';
  openssl(`${authority} -gencrl -crldays 2 -out empty.crl`);
  openssl(`${authority} -revoke server.crt`);
  openssl(`${authority} -gencrl -crldays 2 -out revoked.crl`);
  mkdirSync(join(folder, 'crls'));
  copyFileSync(join(folder, 'revoked.crl'), join(folder, 'crls', 'revoked.crl'));
  openssl('rehash crls');
}
