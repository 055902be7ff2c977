/** Benchmark case `connect`: how long the clients behind `pgkeeper connect` wait when a host goes silent, and its idle cost. */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { drivers } from '../support/applications/application.js';
import { loseHost } from '../support/applications/lost-host.js';
import { PoolHosts, untilAllWrite } from '../support/applications/pool-hosts.js';
import { pgkeeper } from '../support/command-line.js';
import { type Figure, merged } from './figure.js';
import type { Site } from './site.js';

const [warmUpMs, idleMs] = [20_000, 40_000];

/** In ticks of 10 ms. */
function ticksOf(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8')
    .replace(/^.*\) /s, '')
    .split(' ');
  return Number(fields[11]) + Number(fields[12]);
}

async function idleCost({ local }: PoolHosts): Promise<Figure> {
  const ticks = () => local.pids.reduce((sum, pid) => sum + ticksOf(pid), 0);
  await delay(warmUpMs);
  const before = ticks();
  await delay(idleMs);
  const share = (1000 * (ticks() - before)) / idleMs;
  return { name: 'an idle connect with its HAProxy', unit: '% of a core', digits: 2, values: [share] };
}

async function switchoverErrors(scene: PoolHosts): Promise<Figure> {
  const all = drivers.map((driver) => scene.start(driver));
  await untilAllWrite(all, 0);
  const { code, err } = await pgkeeper(['switchover', '-d', (await scene.master()).server.conninfo()]);
  if (code !== 0) throw new Error(err);
  await untilAllWrite(all, Date.now());
  const errors = all.flatMap((one) => one.errorsSince(0)).length;
  scene.stopApplications();
  await scene.cluster.untilSettled((await scene.master()).name);
  return { name: 'a switchover, pool port', unit: 'errors', digits: 0, values: [errors] };
}

export async function measureConnect(site: Site, runs: number): Promise<readonly Figure[]> {
  const scene = new PoolHosts();
  const figures: Figure[] = [];
  try {
    await scene.create(site);
    figures.push(await idleCost(scene));
    for (let run = 1; run <= runs; run++) {
      figures.push(await switchoverErrors(scene));
      for (const role of ['standby', 'master'])
        for (const port of ['write', 'pool'] as const) {
          const master = (await scene.master()).name;
          const lost = scene.hosts.names.find((name) => (name === master) === (role === 'master')) ?? '';
          for (const { driver, kind, waitMs, errors } of await loseHost(scene, lost, port)) {
            const name = `a ${role}'s host, ${port} port, ${driver}, ${kind} client`;
            process.stderr.write(`connect ${run}/${runs}: ${name}: ${waitMs} ms, ${errors.length} errors\n`);
            figures.push({ name, unit: 's', digits: 1, values: [waitMs / 1000] });
          }
          await scene.bringBack(lost);
        }
    }
  } finally {
    await site.clear();
    scene.remove();
  }
  return merged(figures);
}
