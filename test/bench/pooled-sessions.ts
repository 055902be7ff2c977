/** Benchmark case `pooled`: the CPU time that it costs the server and PgBouncer to keep a pool's clients apart. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { readPidFile } from '../../src/process/pid-file.js';
import { costOf } from '../../src/testbed/process-cost.js';
import { until } from '../../src/testbed/until.js';
import { installation, PooledServer } from '../support/pooled-server.js';
import { type Figure, merged } from './figure.js';

const [clients, sessions, queriesPerClient] = [8, 2, 2500];

interface Load {
  readonly pool?: 'plain' | 'marked';
  readonly lacksModule?: boolean;
  readonly differs?: boolean;
}

const loads: Readonly<Record<string, Load>> = {
  'direct, without the module': { lacksModule: true },
  'direct, with the module': {},
  'plain PgBouncer': { pool: 'plain' },
  "pgkeeper's pool": { pool: 'marked' },
  "pgkeeper's pool, each client with other settings": { pool: 'marked', differs: true },
};

/** Microseconds for each query. A backend's time counts once it has ended. */
async function cpuPerQuery(server: PooledServer, { pool, differs }: Load, protocol: string): Promise<number> {
  const script = join(server.folder, 'select.sql');
  writeFileSync(script, 'select 1');
  const backendSeconds = async (): Promise<number> => {
    await server.restartPool({ isMarked: pool === 'marked' });
    await until('the sessions have ended', async () => {
      return (await server.master.query("select from pg_stat_activity where usename = 'app'")).length === 0;
    });
    return costOf(readPidFile(server.master.dataDirectory)?.pid ?? 0).childCpuSeconds;
  };
  const before = (await backendSeconds()) + costOf(server.poolPid).cpuSeconds;
  const login = `host=${server.host} port=${pool ? server.port : server.master.port} user=app dbname=app`;
  const args = ['-n', `-M${protocol}`, `-t${queriesPerClient}`, `-f${script}`];
  await Promise.all(
    Array.from({ length: clients }, (_, n) =>
      promisify(execFile)(join(installation.binDirectory, 'pgbench'), [
        ...args,
        differs ? `${login} options='-c app.at_login=${n} -c statement_timeout=${60 + n}s'` : login,
      ]),
    ),
  );
  const after = costOf(server.poolPid).cpuSeconds + (await backendSeconds());
  return (1e6 * (after - before)) / (clients * queriesPerClient);
}

export async function measurePooledSessions(runs: number): Promise<readonly Figure[]> {
  const [server, bare] = [new PooledServer(), new PooledServer()];
  const figures: Figure[] = [];
  try {
    await server.create({ sessions });
    await bare.create({ settings: { shared_preload_libraries: '' } });
    for (let run = 0; run < runs; run++)
      for (const protocol of ['simple', 'prepared'])
        for (const [name, load] of Object.entries(loads)) {
          const values = [await cpuPerQuery(load.lacksModule ? bare : server, load, protocol)];
          figures.push({ name: `CPU for SELECT 1, ${protocol}: ${name}`, unit: 'µs', values });
        }
  } finally {
    await Promise.all([server.remove(), bare.remove()]);
  }
  return merged(figures);
}
