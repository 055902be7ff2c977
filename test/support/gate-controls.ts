/** Drives the commit gate of a pair's master in a worker's place, and watches what waits there. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type pg from 'pg';
import { until } from '../../src/testbed/until.js';
import type { ServerPair } from './server-pair.js';

export interface Waiting {
  readonly pid: number;
  /** 'success', or the error's code or message. */
  readonly outcome: Promise<string>;
  readonly untilWaiting: () => Promise<unknown>;
}

export function gateControls(pair: ServerPair) {
  const clients: pg.Client[] = [];
  const run = (sql: string) => pair.master.query(sql);
  const show = async (name: string, server = pair.master) =>
    (await server.query<{ value: string }>('select current_setting($1) as value', [`pg_keeper.${name}`]))[0]
      ?.value;
  const has = async (g: number) => (await run(`select from t where g = ${g}`)).length > 0;

  /** `forMs`: how long the gate stays open from now. */
  async function order(forMs: number | 'forever', waitMs = 300): Promise<void> {
    const time = forMs === 'forever' || forMs === 0 ? forMs : Number(await show('gate_clock')) + forMs;
    await run(`set pg_keeper.gate_order = '${await show('gate_run')} ${waitMs} ${time}'`);
  }

  async function session(user = 'postgres'): Promise<pg.Client> {
    const client = await pair.master.connect(user);
    clients.push(client);
    return client;
  }

  /** Starts a statement, and returns when its backend shows that wait event. */
  async function waiting(client: pg.Client, sql: string, event: string): Promise<Waiting> {
    const pid = (await client.query('select pg_backend_pid() as pid')).rows[0].pid;
    let isOver = false;
    const outcome = client
      .query(sql)
      .then(
        () => 'success',
        (error) => error.code ?? error.message,
      )
      .finally(() => {
        isOver = true;
      });
    const untilWaiting = () =>
      until(
        `the statement waits for ${event}`,
        async () => {
          assert.ok(!isOver, 'the statement has ended');
          return (
            (await run(`select from pg_stat_activity where pid = ${pid} and wait_event = '${event}'`))
              .length > 0
          );
        },
        10_000,
      );
    await untilWaiting();
    return { pid, outcome, untilWaiting };
  }

  /** A new session shows a setting once the postmaster has it. */
  async function setNames(standbys: string): Promise<void> {
    await pair.master.changeSettings({ synchronous_standby_names: standbys });
    await until(
      'the setting shows',
      async () =>
        (await run('show synchronous_standby_names'))[0]?.['synchronous_standby_names'] === standbys,
    );
  }

  /** PostgreSQL's own wait begins only when the checkpointer has the setting too. */
  async function waitFor(standbys: string): Promise<void> {
    await setNames(standbys);
    await run('checkpoint');
  }

  /** Sets or resets pg_keeper.gate, as the manual tells an operator to. */
  async function switchGate(isOn: boolean): Promise<void> {
    await run(isOn ? 'alter system reset pg_keeper.gate' : 'alter system set pg_keeper.gate = off');
    await run('select pg_reload_conf()');
    await until('the switch shows', async () => ((await show('gate_state')) !== 'off') === isOn);
  }

  function killPostmaster(): void {
    const file = join(pair.master.dataDirectory, 'postmaster.pid');
    process.kill(parseInt(readFileSync(file, 'utf8'), 10), 'SIGKILL');
  }

  const endSessions = () =>
    Promise.all(clients.splice(0).map((client) => client.end().catch(() => undefined)));
  return {
    run,
    show,
    has,
    order,
    session,
    waiting,
    setNames,
    waitFor,
    switchGate,
    killPostmaster,
    endSessions,
  };
}
