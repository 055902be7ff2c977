/** Benchmark case `second`: the master is lost while another node still needs a rewind or a copy. */
import { failoverTimeMs, leaseTtlMs } from '../support/failover-cluster.js';
import { oldMasterReturns, promotedStandbyReturns } from '../support/second-faults.js';
import { type Figure, merged } from './figure.js';
import type { Site } from './site.js';

const faults = [
  ['the old master boots as the new one loses power', oldMasterReturns],
  ['a standby promoted by hand boots as the master loses power', promotedStandbyReturns],
] as const;
/** What the target allows for the election and for the start of a server. */
const allowanceMs = 2000;

export async function measureSecondFaults(site: Site, runs: number): Promise<readonly Figure[]> {
  const scene = await site.scene();
  const figures: Figure[] = [];
  for (let run = 1; run <= runs; run++)
    for (const [name, inject] of faults) {
      await scene.begin();
      // Before PostgreSQL 16, pg_rewind needs a checkpoint on the timeline of its target.
      await scene.master.server.query('checkpoint');
      const { returning, survivor, bootedAt } = await inject(scene);
      await scene.untilWriting(survivor);
      const resumed = scene.all.filter(({ server, at }) => server === survivor.name && at > scene.since);
      const outageMs = Math.min(...resumed.map(({ at }) => at)) - scene.since;
      const { fields, msg } = await returning.worker.untilDecision('rejoined', bootedAt);
      const rejoinMs = Number(fields['tookMs']);
      process.stderr.write(`${name} ${run}/${runs}: ${outageMs.toFixed(0)} ms; ${msg}\n`);
      const seconds = (what: string, ms: number) => ({
        name: `${name}: ${what}`,
        unit: 's',
        values: [ms / 1000],
      });
      figures.push(
        seconds('without writes', outageMs),
        seconds(
          'target, T + the rejoin + lease_ttl + 2 s',
          failoverTimeMs + rejoinMs + leaseTtlMs + allowanceMs,
        ),
      );
    }
  const lost = await scene.lost(await scene.untilWhole());
  return [
    ...merged(figures),
    { name: 'second faults: acknowledged rows lost, all runs', unit: 'rows', values: [lost.length] },
  ];
}
