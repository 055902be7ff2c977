/** SCRAM hashes a password after SASLprep (RFC 4013). PostgreSQL and `pg` each have their own variant of that. */
import saslprep from '@mongodb-js/saslprep';

/**
 * The prohibited and unassigned code points of RFC 3454 that NFKC turns into allowed ones. The library looks for such
 * characters after the normalization, and PostgreSQL before it.
 */
const hiddenRanges = `340-341 3f9 10fc 1d2c-1dbf 2090-209c 213b-213c 2150-2152 2189 2c7c-2c7d 321d-321e
  3244-3250 327c-327e 32cc-32cf 32ff 3377-337a 33de-33df 33ff a69c-ab69 fa2e-fa2f fa6b-fad9
  fe10-fe19 fe47-fe48 10781-1ccf9 1d4c1 1d6a4 1d7ca-1d7cb 1e030-1fbf9`;
const hiddenByNormalization = new RegExp(`[${hiddenRanges.replace(/(\w+)\s*/g, '\\u{$1}')}]`, 'u');

/** What the server and libpq hash. They take a password unchanged if SASLprep prohibits it. */
export function normalizePassword(password: string): string {
  if (hiddenByNormalization.test(password)) return password;
  try {
    return saslprep(password) || password;
  } catch {
    return password;
  }
}

/** `pg` also normalizes a prohibited password. No verifier then admits both a worker and a WAL receiver. */
export function isAmbiguousPassword(password: string): boolean {
  const mapped = password
    .replace(/[\u1680\u200b]/g, ' ')
    .replace(/[\u00ad\u1806\u2060\ufeff]|\u034f|\u200c|\u200d|[\u180b-\u180d\ufe00-\ufe0f]/g, '');
  return mapped.normalize('NFKC') !== normalizePassword(password);
}
