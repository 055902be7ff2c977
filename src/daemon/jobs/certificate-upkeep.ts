/**
 * Gives this node a certificate from the cluster's CA when `pgkeeper set` names pgkeeper's file, and keeps it current.
 * In a container, `pgkeeper run` does that.
 */
import { hostname } from 'node:os';
import { join } from 'node:path';
import type pg from 'pg';
import { keywordOf } from '../../core/formats/conninfo.js';
import { type Changes, queryRows } from '../../postgres/registry/cluster-settings.js';
import { readTlsFacts } from '../../postgres/upkeep/authority.js';
import {
  namesOwnCertificate,
  renewCertificate,
  serverCertificateName,
} from '../../process/server-certificate.js';
import { readFileIfExists } from '../../settings/cluster/set-file.js';
import type { Settings } from '../../settings/settings.js';
import type { Platform } from '../../text/platform-advice.js';

export const certificateEveryMs = 10_000;

const conninfoSql = `select conninfo from pgkeeper.node_info where name = $1
  union all select conninfo from pgkeeper.replica_info where name = $1`;

export interface CertificateOptions {
  readonly settings: () => Pick<Settings, 'nodeName' | 'dataDirectory'>;
  readonly platform: Platform;
}

/** `values` are those of `pgkeeper set`. Returns true if the file has changed. Throws if the node has no file. */
export async function keepCertificate(
  client: pg.Client,
  values: Changes,
  { settings, platform }: CertificateOptions,
): Promise<boolean> {
  const { nodeName, dataDirectory } = settings();
  if (!namesOwnCertificate(values['ssl_cert_file']) || platform === 'run' || dataDirectory === null)
    return false;
  const authority = (await readTlsFacts(client))?.authority;
  if (!authority) {
    if ((await readFileIfExists(join(dataDirectory, serverCertificateName))) !== '') return false;
    throw new Error(
      "the cluster has no certificate authority; run this as root on the master's host: pgkeeper proxy-config --pooler --install",
    );
  }
  const rows = await queryRows<{ conninfo: string }>(client, conninfoSql, [nodeName]);
  const hosts = rows.flatMap(({ conninfo }) => keywordOf(conninfo, 'host') ?? []);
  return renewCertificate(dataDirectory, [...hosts, hostname()], authority);
}
