/** Debian's self-signed certificate, and the one that pgkeeper makes in its place. */
import { execFile, execFileSync } from 'node:child_process';
import { chownSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { until } from '../../src/testbed/until.js';
import type { LoopbackCluster } from './loopback-cluster.js';
import { manualBlock } from './manual.js';
import { installation, type SetupHost } from './setup-host.js';

/** The arguments of the manual's command. */
export const setOwnCertificate =
  /^pgkeeper (.*)/m.exec(manualBlock('password-safety.md', 'pgkeeper.server.pem'))?.[1]?.split(' ') ?? [];

/** Returns the settings that name it. */
export function makeThrowAwayCertificate(
  folder: string,
): Record<'ssl' | 'ssl_cert_file' | 'ssl_key_file', string> {
  const [cert, key] = ['pem', 'key'].map((ending) => join(folder, `ssl-cert-snakeoil.${ending}`)) as [
    string,
    string,
  ];
  const request = 'req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=localhost'.split(' ');
  execFileSync('openssl', [...request, '-out', cert, '-keyout', key], { stdio: 'ignore' });
  chownSync(key, statSync(folder).uid, statSync(folder).gid);
  return { ssl: 'on', ssl_cert_file: cert, ssl_key_file: key };
}

/** Waits until libpq logs in with channel binding, and verifies the server with that CA. */
export async function untilVerified(
  cluster: LoopbackCluster,
  host: SetupHost,
  authority: string,
): Promise<void> {
  const file = join(cluster.folder, 'trusted.crt');
  writeFileSync(file, authority);
  const conninfo = `${cluster.conninfoOf(host)} sslmode=verify-full sslrootcert=${file} channel_binding=require`;
  const logIn = () =>
    promisify(execFile)(join(installation.binDirectory, 'psql'), ['-Xw', conninfo, '-c', 'select']);
  await until(`${host.name} has a certificate from the CA`, logIn, 60_000, 500);
}
