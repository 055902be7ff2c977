/** The pgkeeper_* metrics of the worker's trial logins. */
import type { Scrape } from './scrape.js';

export interface LoginFigures {
  readonly logins: readonly { readonly server: string; readonly login: string; readonly fails: boolean }[];
  /** `at` is in ms since 1970. */
  readonly endDates: readonly { readonly kind: string; readonly subject: string; readonly at: number }[];
}

export function addLoginMetrics(scrape: Scrape, { logins, endDates }: LoginFigures): void {
  scrape.gauge(
    'login_failing',
    'Whether this node cannot open a new connection to a server that runs.',
    logins.map(({ server, login, fails }) => [{ server, login }, fails] as const),
  );
  scrape.gauge(
    'expiry_time_seconds',
    'When a certificate, a revocation list or a password that this node uses expires.',
    endDates.map(({ kind, subject, at }) => [{ kind, subject }, at / 1000] as const),
  );
}
