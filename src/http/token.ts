/** The cluster's own bearer token. The workers keep it the same in every data directory, and in no table. */
import { randomBytes } from 'node:crypto';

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
