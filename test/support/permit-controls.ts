/** Gives permits to a pair's master in a worker's place. */
import pg from 'pg';
import type { PermitTerms } from '../../src/core/model/permit.js';
import { formatPermit } from '../../src/postgres/voting/gate-link.js';
import { until } from '../../src/testbed/until.js';
import { gateControls } from './gate-controls.js';
import { permitOf, untilPermit } from './permit.js';
import type { ServerPair } from './server-pair.js';

/** The synchronous_standby_names that the permits are for. */
export const names = 'ANY 1 (n2)';

export function permitControls(pair: ServerPair) {
  const { run, show } = gateControls(pair);
  const state = async () => (await permitOf(pair.master)).state;
  const untilRow = (sql: string) => until(sql, async () => (await pair.master.poll(sql))[0]);

  async function send(permit: string, leaseEnd: 0 | 'forever'): Promise<void> {
    await run(`set pg_keeper.gate_permit = ${pg.escapeLiteral(permit)};
      set pg_keeper.gate_order = '${await show('gate_run')} 1000 ${leaseEnd}'`);
  }

  async function permitText(changes: Partial<PermitTerms> = {}, address = '127.0.0.1'): Promise<string> {
    const row = await untilRow(
      `select pid from pg_stat_replication where sync_state = 'quorum' and state = 'streaming'`,
    );
    const senders = [{ name: 'N2', pid: row['pid'], address }];
    const terms = {
      names,
      senders,
      needed: 1,
      neededForElection: 1,
      holdMs: 600_000,
      graceMs: 600_000,
      ...changes,
    };
    return formatPermit({ terms, renewedAt: Number(await show('gate_clock')), probes: false }, 0);
  }

  /** Gives a permit, and ends the lease. */
  async function lapse(...changes: Parameters<typeof permitText>): Promise<void> {
    await send(await permitText(...changes), 'forever');
    await untilPermit(pair.master, 'ready');
    await send(`${await show('gate_clock')} 1`, 0);
  }

  return { state, untilRow, send, permitText, lapse };
}
