/** Tries whether this worker can pause the pools of `proxy-config` that a change of settings names. */
import type pg from 'pg';
import { formatHostPort } from '../../core/formats/conninfo.js';
import type { Changes } from '../../postgres/registry/cluster-settings.js';
import { examineConsole } from '../../postgres/upkeep/pool-console.js';
import { isOwnPool, readPoolPassword, withPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { consolesSetting, parseConsoles } from '../pgbouncer.js';
import type { Verdict } from './report.js';

/** The result refuses no change, because `set` may name a pool before it runs. */
export async function validatePools(client: pg.Client, changes: Changes): Promise<Pick<Verdict, 'pools'>> {
  const parsed = parseConsoles(changes[consolesSetting] ?? '');
  const consoles = parsed.kind === 'consoles' ? parsed.conninfos.filter(isOwnPool) : [];
  if (consoles.length === 0) return {};
  const password = (await readPoolPassword(client)) ?? null;
  const examine = async (conninfo: string): Promise<readonly [string, string | null]> => [
    formatHostPort(conninfo),
    await examineConsole(withPoolPassword(conninfo, password), 'pgkeeper'),
  ];
  return { pools: Object.fromEntries(await Promise.all(consoles.map(examine))) };
}
