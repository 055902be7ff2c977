/** The listener's certificate and bearer token, read from their files. No error repeats a file's contents. */
import { timingSafeEqual } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { createSecureContext } from 'node:tls';
import { messageOf } from '../text/error-text.js';
import { digestOf, newToken, parseToken, tokenFileName } from './token.js';

export interface CredentialFiles {
  readonly tls: { readonly certFile: string; readonly keyFile: string } | null;
  readonly tokenFile: string | null;
}

export interface Credentials {
  readonly tls: { readonly cert: Buffer; readonly key: Buffer } | null;
  readonly tokenDigest: Buffer | null;
}

export async function readCredentials({ tls, tokenFile }: CredentialFiles): Promise<Credentials> {
  return {
    tls: tls === null ? null : await readCertificate(tls.certFile, tls.keyFile),
    tokenDigest: await readTokenDigest(tokenFile),
  };
}

export async function readTokenDigest(tokenFile: string | null): Promise<Buffer | null> {
  return tokenFile === null ? null : digestOf(await readToken(tokenFile));
}

/** `authorization` is the header of that name. */
export function isAuthorized({ tokenDigest }: Credentials, authorization = ''): boolean {
  if (tokenDigest === null) return true;
  const [, token] = /^Bearer +(\S+)$/i.exec(authorization) ?? [];
  return token !== undefined && timingSafeEqual(digestOf(token), tokenDigest);
}

async function readCertificate(certFile: string, keyFile: string): Promise<Credentials['tls']> {
  const pair = { cert: await readFile(certFile), key: await readFile(keyFile) };
  try {
    createSecureContext(pair);
  } catch (error) {
    throw new Error(
      `${certFile} and ${keyFile} must hold a certificate and its key in PEM, without a passphrase (${messageOf(error)})`,
    );
  }
  return pair;
}

async function readToken(path: string): Promise<string> {
  // Until the worker has the cluster's token, no token is right. The role checks must not wait for it.
  if (basename(path) === tokenFileName)
    return parseToken(await readFile(path, 'utf8').catch(() => null)) ?? newToken();
  const token = parseToken(await readFile(path, 'utf8'));
  if (token === null) throw new Error(`${path} must hold one token of printable ASCII characters`);
  return token;
}
