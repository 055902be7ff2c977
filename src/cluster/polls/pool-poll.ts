/** Asks each configured PgBouncer whether it accepts admin commands. */
import { placeOf } from '../../core/formats/conninfo.js';
import { examineConsole } from '../../postgres/upkeep/pools.js';
import type { LoadedSettings } from '../../settings/load.js';
import { type ParsedConsoles, parseConsoles } from '../../settings/pgbouncer.js';

export interface PoolPoll {
  readonly ok: boolean;
  readonly text: string;
}

export function consolesOf(settings: LoadedSettings): ParsedConsoles {
  return parseConsoles(settings.values.get('pgbouncer')?.text ?? '');
}

export function pollEach(conninfos: readonly string[]): Promise<readonly PoolPoll[]> {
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
