/** Reads through SQL which certificate a server on a host has, and so whether the pools can verify it. */
import type { X509Certificate } from 'node:crypto';
import { basename } from 'node:path';
import type pg from 'pg';
import { keywordOf } from '../../core/formats/conninfo.js';
import type { Registry } from '../../core/model/types.js';
import { parseCertificates } from '../../postgres/client/end-dates.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { readTlsFacts } from '../../postgres/upkeep/authority.js';
import { isSignedBy } from '../../process/certificates.js';
import { namesOwnCertificate, namesThrowAwayCertificate } from '../../process/server-certificate.js';
import { parseBoolean } from '../../text/setting-values.js';
import { setFileName } from './set-file.js';

export const verificationSetting = 'pg_keeper.pool_verification';

export const isVerifyingMode = (sslmode: string | undefined): boolean =>
  sslmode?.startsWith('verify-') === true;

/** The conninfos by which the nodes verify each other. */
export const verifyingConninfos = ({ nodes }: Registry): readonly string[] =>
  nodes.flatMap(({ kind, conninfo }) =>
    kind === 'node' && isVerifyingMode(keywordOf(conninfo, 'sslmode')) ? [conninfo] : [],
  );

export interface ServerTls {
  readonly hasTls: boolean;
  /** The value of ssl_cert_file. Null if pg_hosts.conf chooses the certificate. */
  readonly file: string | null;
  /** `pgkeeper set` has given every node pgkeeper's own certificate, and it is in force here. */
  readonly isOwn: boolean;
  /** The value of pg_keeper.pool_verification. */
  readonly poolsMayVerify: boolean;
}

export async function readServerTls(client: pg.Client): Promise<ServerTls> {
  const sql = `select current_setting('ssl')::boolean as "hasTls", sourcefile as source,
    case when coalesce(current_setting('ssl_sni', true), 'off') = 'off' then setting end as file,
    current_setting('${verificationSetting}', true) as wish from pg_settings where name = 'ssl_cert_file'`;
  type Row = { hasTls: boolean; source: string | null; file: string | null; wish: string | null };
  const { hasTls, source, file, wish } = (await queryRows<Row>(client, sql))[0] as Row;
  const isOwn = hasTls && namesOwnCertificate(file) && basename(source ?? '') === setFileName;
  return { hasTls, file, isOwn, poolsMayVerify: parseBoolean(wish ?? '') !== false };
}

/** Undefined if the file is missing. A key in that file does not leave the server. */
async function readCertificate(client: pg.Client, file: string): Promise<X509Certificate | undefined> {
  const sql = `select substring(encode(pg_read_binary_file($1, 0, 65536, true), 'escape')
    from '-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----') as pem`;
  return parseCertificates((await queryRows<{ pem: string | null }>(client, sql, [file]))[0]?.pem ?? '')[0];
}

/** False if the certificate may be the operator's, who can also have overwritten the distribution's file. */
export async function hasReplaceableCertificate(client: pg.Client, { file }: ServerTls): Promise<boolean> {
  if (file === null || !namesThrowAwayCertificate(file)) return namesOwnCertificate(file);
  const certificate = await readCertificate(client, file).catch(() => undefined);
  return certificate?.verify(certificate.publicKey) === true;
}

/** The certificate of the cluster's CA if a pool can verify the servers with it, or else ''. */
export async function readPoolAuthority(client: pg.Client): Promise<string> {
  const { isOwn, file, poolsMayVerify } = await readServerTls(client);
  if (!isOwn || !poolsMayVerify) return '';
  const authority = (await readTlsFacts(client))?.certificate;
  if (!authority) return '';
  // The worker replaces a missing file by one from that CA.
  const certificate = await readCertificate(client, file ?? '');
  return certificate === undefined || isSignedBy(certificate, authority) ? authority.trim() : '';
}
