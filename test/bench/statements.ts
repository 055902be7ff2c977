/** Benchmark case `statements`: what the workers send between a crash and the first write, from the servers' logs. */
import { keeperRole } from '../../src/testbed/cluster.js';
import type { Figure } from './figure.js';
import type { Site } from './site.js';
import { WithPgkeeper } from './with-pgkeeper.js';

const settings = { log_statement: 'all', log_line_prefix: '%n %u ' };
const statementLine = new RegExp(`^([\\d.]+) ${keeperRole} LOG:  (?:statement|execute)\\b`, 'gm');

export async function measureStatements(site: Site, runs: number): Promise<readonly Figure[]> {
  const figures: Figure[] = [];
  for (const nodes of [3, 9]) {
    const cluster = await site.managed({ nodes });
    await Promise.all(cluster.nodes.map(({ server }) => server.changeSettings(settings)));
    const keeper = new WithPgkeeper(site, cluster);
    const values: number[] = [];
    while (values.length < runs) {
      const outageMs = await keeper.crash();
      const afterMs = cluster.nodes
        .flatMap(({ server }) => [...server.log().matchAll(statementLine)])
        .map(([, seconds]) => Number(seconds) * 1000 - keeper.lastFaultAt);
      values.push(afterMs.filter((ms) => ms >= 0 && ms <= outageMs).length);
    }
    figures.push({ name: `crash with ${nodes} nodes`, unit: 'statements', values });
    await site.clear();
  }
  return figures;
}
