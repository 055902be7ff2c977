/** Finds the dates after which a login stops working: those of certificates, revocation lists and passwords. */
import { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import type pg from 'pg';
import { oneLine } from '../../text/one-line.js';
import { queryWithTimeout, serverCertificatesOf } from './connect.js';
import { resolveKeywords } from './connection-parameters.js';
import { revocationFilesIn, tlsFiles } from './tls-options.js';

export const warningDays = 30;
export const dayMs = 86_400_000;

export interface EndDate {
  /** A label of the metrics. Never change a released value. */
  readonly kind:
    | 'server-certificate'
    | 'ca-certificate'
    | 'client-certificate'
    | 'http-certificate'
    | 'pool-certificate'
    | 'crl'
    | 'password';
  /** The server that sends the certificate, the file, or the role. */
  readonly subject: string;
  /** In ms since 1970. Of a chain or a file with several dates, the first. */
  readonly at: number;
}

export function endsSoon({ at }: EndDate, now: number): boolean {
  return at - now < warningDays * dayMs;
}

export function endDateKey({ kind, subject }: EndDate): string {
  return `${kind} ${subject}`;
}

/** Keeps the first date of each thing, and sorts by date. */
export function firstOfEach(dates: readonly EndDate[]): readonly EndDate[] {
  const sorted = dates.toSorted((a, b) => a.at - b.at);
  return sorted.filter((one, i) => sorted.findIndex((other) => endDateKey(other) === endDateKey(one)) === i);
}

export function endDateName({ kind, subject }: EndDate): string {
  return {
    'server-certificate': `the certificate chain of server ${subject}`,
    'ca-certificate': `the CA certificate in ${subject}`,
    'client-certificate': `the client certificate in ${subject}`,
    'http-certificate': `the HTTP listener's certificate from ${subject}`,
    'pool-certificate': `the pool's certificate in ${subject}`,
    crl: `the certificate revocation list in ${subject}`,
    password: `the password of role ${subject}`,
  }[kind];
}

export function endDateText(date: EndDate, now: number): string {
  const time = `${new Date(date.at).toISOString().slice(0, 16).replace('T', ' ')} UTC`;
  return `${endDateName(date)} ${date.at > now ? 'expires' : 'expired'} on ${time}`;
}

/** What a login to `server` depends on. `client` was just opened with `conninfo`. */
export async function tlsEndDates(
  client: pg.Client,
  conninfo: string,
  server: string,
): Promise<readonly EndDate[]> {
  const chain = serverCertificatesOf(client);
  if (chain.length === 0) return [];
  const files = tlsFiles(resolveKeywords(conninfo));
  const roots = parseCertificates(await textIn(files.roots));
  // Node.js completes the chain from the local roots, which the server has not sent.
  const sent = chain.filter((one, i) => i === 0 || !roots.some((root) => root.raw.equals(one.raw)));
  return [
    ...datesOf('server-certificate', server, sent),
    ...datesOf('ca-certificate', files.roots, issuersOf(sent, roots)),
    ...datesOf('client-certificate', files.certificate, parseCertificates(await textIn(files.certificate))),
    ...(roots.length === 0 ? [] : await revocationEndDates(files.revocations)),
  ];
}

/** The files by which the local server verifies the client certificate of `conninfo`, and the like of it. */
export async function verificationEndDates(client: pg.Client, conninfo: string): Promise<readonly EndDate[]> {
  const sql = `select current_setting('data_directory') as data, current_setting('ssl_ca_file') as roots,
      current_setting('ssl_crl_file') as list, current_setting('ssl_crl_dir') as lists
    where current_setting('ssl')::boolean and current_setting('ssl_ca_file') <> ''`;
  const { rows } = await queryWithTimeout(client, sql, [], timeoutMs);
  const row = rows[0] as Readonly<Record<'data' | 'roots' | 'list' | 'lists', string>> | undefined;
  if (row === undefined) return [];
  const pathOf = (name: string): string => (name === '' ? '' : resolve(row.data, name));
  const own = parseCertificates(await textIn(tlsFiles(resolveKeywords(conninfo)).certificate));
  const roots = parseCertificates(await textIn(pathOf(row.roots)));
  return [
    ...datesOf('ca-certificate', pathOf(row.roots), issuersOf(own, roots)),
    ...(await revocationEndDates([pathOf(row.list), ...revocationFilesIn(pathOf(row.lists))])),
  ];
}

const timeoutMs = 3000;

/** VALID UNTIL of the session's role and of `roles`. */
export async function passwordEndDates(
  client: pg.Client,
  roles: readonly string[],
): Promise<readonly EndDate[]> {
  const sql = `select rolname as subject, greatest(0, extract(epoch from rolvaliduntil) * 1000)::float8 as at from pg_roles
    where (rolname = session_user or rolname = any ($1::text[])) and rolvaliduntil < '9999-01-01'`;
  const { rows } = await queryWithTimeout(client, sql, [roles], timeoutMs);
  return (rows as Omit<EndDate, 'kind'>[]).map(({ subject, at }) => ({
    kind: 'password',
    subject: oneLine(subject),
    at: Number(at),
  }));
}

export function parseCertificates(pem: string): readonly X509Certificate[] {
  return blocksIn(pem, 'CERTIFICATE').flatMap((der) => {
    try {
      return [new X509Certificate(der)];
    } catch {
      return [];
    }
  });
}

export function datesOf(
  kind: EndDate['kind'],
  subject: string,
  certificates: readonly X509Certificate[],
): readonly EndDate[] {
  return certificates.map((one) => ({ kind, subject: oneLine(subject), at: endOf(one) }));
}

const endOf = ({ validTo }: X509Certificate): number => Date.parse(validTo);

/** The certificates among `roots` that lead to `chain`. A file may still hold the predecessor of a renewed one. */
function issuersOf(
  chain: readonly X509Certificate[],
  roots: readonly X509Certificate[],
): readonly X509Certificate[] {
  const latestFirst = roots.toSorted((a, b) => endOf(b) - endOf(a));
  const found = new Set(chain);
  for (const one of found) found.add(latestFirst.find((root) => one.checkIssued(root)) ?? one);
  return [...found].filter((one) => roots.includes(one));
}

/** A missing file is not in use, and an unreadable one fails the login, which is reported. */
function textIn(path: string): Promise<string> {
  return readFile(path, 'utf8').catch(() => '');
}

function blocksIn(pem: string, label: string): readonly Buffer[] {
  const blocks = pem.matchAll(new RegExp(`-----BEGIN ${label}-----([^-]*)-----END`, 'g'));
  return [...blocks].map(([, text = '']) => Buffer.from(text, 'base64'));
}

async function revocationEndDates(paths: readonly string[]): Promise<readonly EndDate[]> {
  const dates: EndDate[] = [];
  for (const path of paths)
    for (const der of blocksIn(await textIn(path), 'X509 CRL')) {
      const at = nextUpdateOf(der);
      if (!Number.isNaN(at)) dates.push({ kind: 'crl', subject: oneLine(path), at });
    }
  return dates;
}

/** Node.js does not parse a CRL. nextUpdate is the second time in its tbsCertList (RFC 5280, 5.1). NaN without one. */
function nextUpdateOf(der: Buffer): number {
  const [utcTime, generalizedTime] = [0x17, 0x18];
  const first = (bytes: Buffer): Buffer => elementsIn(bytes)[0]?.content ?? Buffer.alloc(0);
  const [, next] = elementsIn(first(first(der))).filter(
    ({ tag }) => tag === utcTime || tag === generalizedTime,
  );
  const text = next?.content.toString('latin1') ?? '';
  const century = next?.tag !== utcTime ? '' : text < '50' ? '20' : '19';
  return Date.parse((century + text).replace(/^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)/, '$1-$2-$3T$4:$5:'));
}

function elementsIn(der: Buffer): readonly { readonly tag: number; readonly content: Buffer }[] {
  const found = [];
  for (let at = 0; at + 2 <= der.length; ) {
    const short = der.readUInt8(at + 1);
    const start = at + 2 + (short < 0x80 ? 0 : short - 0x80);
    const length =
      short < 0x80 ? short : der.subarray(at + 2, start).reduce((sum, byte) => sum * 256 + byte, 0);
    found.push({ tag: der.readUInt8(at), content: der.subarray(start, start + length) });
    at = start + length;
  }
  return found;
}
