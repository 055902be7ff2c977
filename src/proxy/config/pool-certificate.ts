/** Chooses the certificate of a pool: the operator's, or one that the cluster's certificate authority has signed. */
import { existsSync } from 'node:fs';
import { hostname } from 'node:os';
import { createSecureContext } from 'node:tls';
import { parseCertificates } from '../../postgres/client/end-dates.js';
import type { KeyPair } from '../../postgres/upkeep/authority.js';
import { isCurrent, issueCertificate, newAuthority } from '../../process/certificates.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { wrongUsage } from '../../terminal/exit-codes.js';
import { messageOf } from '../../text/error-text.js';
import type { Inspection } from './inspect.js';
import type { ProxyRequest } from './options.js';

type PairFiles = NonNullable<ProxyRequest['certificate']>;

export interface PoolCertificate extends KeyPair {
  /** `none`: pgkeeper has made it without an authority. */
  readonly signer: 'operator' | 'cluster' | 'none';
  /** The authority that the cluster has yet to store. */
  readonly newAuthority: KeyPair | null;
}

/** Also that of the self-signed certificates before release 0.10.0. */
const subject = 'pgkeeper-pool';

function readPair({ certFile, keyFile }: PairFiles): KeyPair {
  const [certificate, key] = [readFileOrEmpty(certFile), readFileOrEmpty(keyFile)];
  try {
    if (certificate === '' || key === '') throw new Error('one of them is empty or cannot be read');
    createSecureContext({ cert: certificate, key });
  } catch (error) {
    throw wrongUsage(`${certFile} and ${keyFile} are no certificate with its key: ${messageOf(error)}`, [
      'Give both in PEM format, and the key without a passphrase.',
    ]);
  }
  return { certificate, key };
}

/** `own` are the files of the pool, which need not exist. */
export function poolCertificateFor(
  request: ProxyRequest,
  found: Inspection,
  own: PairFiles,
): PoolCertificate {
  const source = request.certificate ?? (existsSync(own.certFile) ? own : null);
  const present = source && readPair(source);
  const [parsed] = parseCertificates(present?.certificate ?? '');
  if (present !== null && (request.certificate !== null || parsed?.subject !== `CN=${subject}`))
    return { ...present, signer: 'operator', newAuthority: null };
  const created = request.changesCluster && found.mayCreateAuthority ? newAuthority() : null;
  const authority = found.authority ?? created;
  const hosts = [request.bind ?? [], found.poolHost ?? [], found.isHere ? hostname() : []].flat();
  const stays = present && parsed && (authority === null || isCurrent(parsed, hosts, authority));
  return {
    ...(stays ? present : issueCertificate(subject, hosts, authority)),
    signer: authority === null ? 'none' : 'cluster',
    newAuthority: created,
  };
}
