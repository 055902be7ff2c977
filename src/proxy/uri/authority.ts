/** `pgkeeper uri --ca`: the certificate with which clients verify the pools. */
import type { X509Certificate } from 'node:crypto';
import type { Session } from '../../cluster/connection/session.js';
import { sqlFailure } from '../../cluster/connection/sql-failure.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import { readTlsFacts } from '../../postgres/upkeep/authority.js';
import { isSignedBy } from '../../process/certificates.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import { certificateOfPool } from '../files/pool-greeting.js';
import { registeredPools } from './pools.js';

export async function authorityCertificate(session: Session): Promise<string> {
  const facts = await readTlsFacts(session.client).catch((error: unknown) => {
    throw sqlFailure(error);
  });
  const certificate = facts?.certificate ?? null;
  if (certificate === null)
    throw new CommandFailure(exitCodes.failed, 'this cluster has no certificate authority of its own', [
      'If you gave it your own certificates, give the clients the certificate of your CA.',
      "Otherwise, on hosts: run pgkeeper proxy-config --install on the master's host, and then on the others.",
      'In containers: start the nodes with PGKEEPER_ACCESS (docs/container-tls.md).',
    ]);
  const { conninfos } = await registeredPools(session).catch(() => ({ conninfos: [] }));
  const isForeign = (one: X509Certificate | null): boolean => one !== null && !isSignedBy(one, certificate);
  const shown = await Promise.all(conninfos.map(certificateOfPool));
  for (const pool of conninfos.filter((_, i) => isForeign(shown[i] ?? null)))
    printStderr(
      `warning: this CA has not signed the certificate of the pool ${formatHostPort(pool)}. Unless you gave that pool its certificate, run on its host: pgkeeper proxy-config --install`,
    );
  return certificate;
}
