/**
 * Checks that each configured PgBouncer answers and can be paused. Used by `check` and by the dry run of a
 * switchover.
 */
import { placeOf } from '../../../core/formats/conninfo.js';
import { examineConsole } from '../../../postgres/upkeep/pools.js';
import type { LoadedSettings } from '../../../settings/load.js';
import { type ParsedConsoles, parseConsoles } from '../../../settings/pgbouncer.js';
import { about, type Finding } from '../../cluster/finding.js';

export interface PoolPoll {
  readonly ok: boolean;
  readonly text: string;
}

function consolesOf(settings: LoadedSettings): ParsedConsoles {
  return parseConsoles(settings.values.get('pgbouncer')?.text ?? '');
}

function pollEach(conninfos: readonly string[]): Promise<readonly PoolPoll[]> {
  return Promise.all(
    conninfos.map(async (conninfo) => {
      const problem = await examineConsole(conninfo, 'pgkeeper');
      return {
        ok: problem === null,
        text: problem ?? `PgBouncer ${placeOf(conninfo)} answers and accepts admin commands`,
      };
    }),
  );
}

/** An invalid setting is returned as one failed result. */
export async function pollPools(settings: LoadedSettings): Promise<readonly PoolPoll[]> {
  const consoles = consolesOf(settings);
  return consoles.kind === 'problem'
    ? [{ ok: false, text: `pg_keeper.pgbouncer: ${consoles.message}` }]
    : pollEach(consoles.conninfos);
}

export async function poolFindings(settings: LoadedSettings, node: string): Promise<readonly Finding[]> {
  const consoles = consolesOf(settings);
  // An invalid setting is reported elsewhere.
  if (consoles.kind === 'problem') return [];
  const mend = 'a switchover would fail: fix this PgBouncer, or remove it from pg_keeper.pgbouncer';
  return (await pollEach(consoles.conninfos)).map(({ ok, text }) =>
    about(ok ? 'ok' : 'warning', node, 'pgbouncer', text, ok ? null : mend),
  );
}
