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

  /** Runs `work` while a standby's worker polls that could not take over. The watcher then ends no server. */
  async function withoutSuccessor(work: () => Promise<void>): Promise<void> {
    const worker = await pair.master.connect();
    await worker.query(`set application_name = 'pgk standby:connected n2'; set pg_keeper.poll_in_pause = on`);
    const [{ pid }] = (await worker.query('select pg_backend_pid() as pid')).rows;
    const polls = worker
      .query(
        `do $$ begin loop perform current_setting('pg_keeper.gate_state'), pg_sleep(0.05); end loop; end $$`,
      )
      .catch(() => undefined);
    try {
      await work();
    } finally {
      process.kill(pid, 'SIGTERM');
      await polls;
    }
  }

  return { withoutSuccessor, state, untilRow, send, permitText, lapse };
}
