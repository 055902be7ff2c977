/** Checks that each configured PgBouncer answers and can be paused. */

import type { LoadedSettings } from '../../../settings/load.js';
import { consolesOf, pollEach } from '../../cluster/pool-poll.js';
import type { Finding } from '../../diagnosis/finding.js';
import { about } from '../../diagnosis/finding.js';

export async function poolFindings(settings: LoadedSettings, node: string): Promise<readonly Finding[]> {
  const consoles = consolesOf(settings);
  // An invalid setting is reported elsewhere.
  if (consoles.kind === 'problem') return [];
  const mend = 'a switchover would fail: fix this PgBouncer, or remove it from pg_keeper.pgbouncer';
  return (await pollEach(consoles.conninfos)).map(({ ok, text }) =>
    about(ok ? 'ok' : 'warning', node, 'pgbouncer', text, ok ? null : mend),
  );
}
