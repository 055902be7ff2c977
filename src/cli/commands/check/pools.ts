/** Checks that each configured PgBouncer answers and can be paused. */

import type { Finding } from '../../../cluster/diagnosis/finding.js';
import { about } from '../../../cluster/diagnosis/finding.js';
import { consolesOf, pollEach } from '../../../cluster/polls/pool-poll.js';
import type { LoadedSettings } from '../../../settings/load.js';

export async function poolFindings(settings: LoadedSettings, node: string): Promise<readonly Finding[]> {
  const consoles = consolesOf(settings);
  // An invalid setting is reported elsewhere.
  if (consoles.kind === 'problem') return [];
  const mend = 'a switchover would fail: fix this PgBouncer, or remove it from pg_keeper.pgbouncer';
  return (await pollEach(consoles.conninfos)).map(({ ok, text }) =>
    about(ok ? 'ok' : 'warning', node, 'pgbouncer', text, ok ? null : mend),
  );
}
