/** The cluster's own bearer token. The workers keep it the same in every data directory, and in no table. */
import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';

export const tokenFileName = 'pgkeeper.http-token';
export const tokenSetting = 'pg_keeper.http_token_file';
/** Makes the listener ask for that token. */
export const requiringToken = { [tokenSetting]: tokenFileName } as const;
export const requireTokenCommand = `pgkeeper set ${tokenSetting}=${tokenFileName}`;

export const newToken = (): string => randomBytes(24).toString('hex');

/** The token in a file with this text. Null unless the text is one word of printable ASCII characters. */
export function parseToken(text: string | null): string | null {
  return /^[!-~]+$/.exec(text?.trim() ?? '')?.[0] ?? null;
}

/** A browser sends the fragment to no server, so it reaches no log. */
export function linkWithToken(dashboard: string, token: string): string {
  return `${dashboard}#token=${encodeURIComponent(token)}`;
}

/** Digests have equal lengths, so comparing them takes constant time. */
export function digestOf(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}

/** Shows that the author of `text` knows the token, without giving the token away. */
export function signatureOf(tokenDigest: Buffer, text: string): string {
  return createHmac('sha256', tokenDigest).update(text).digest('hex');
}

export function isSigned(tokenDigest: Buffer, text: string, signature: string): boolean {
  return timingSafeEqual(digestOf(signatureOf(tokenDigest, text)), digestOf(signature));
}
