/** Benchmark case `release`: a crash and commits with the commit gate, against the last release with its gate. */
import type { PostgresInstallation } from '../../src/process/find-postgres.js';
import { gateFolder, whyNoGate } from '../support/gate-module.js';
import { ReleasedProgram, releases } from '../support/released-program.js';
import type { Results } from './figure.js';
import { gatedCluster, ratePairs } from './gate.js';
import { crashesOn, lostRows } from './outages.js';
import type { Site } from './site.js';
import { betweenBases } from './turns.js';

export async function measureRelease(
  site: Site,
  installation: PostgresInstallation,
  runs: number,
): Promise<Results> {
  const version = Object.keys(releases).at(-1) ?? '';
  const release = ReleasedProgram.build(version);
  if (release === null) throw new Error(`the git history lacks release ${version}`);
  try {
    const [folder, releasedFolder] = [gateFolder(installation), gateFolder(installation, release.extension)];
    if (folder === null || releasedFolder === null) throw new Error(whyNoGate);
    const present = () => gatedCluster(site, folder);
    const released = () => gatedCluster(site, releasedFolder, { release });
    const [name, baseName] = ['crash with this release', `crash with ${version}`];
    const { measured, bases } = await betweenBases(
      site,
      runs,
      async (count) => [(await crashesOn(site, await released(), baseName, count)).values],
      async () => crashesOn(site, await present(), name, runs),
    );
    const rates = await ratePairs(await present(), await released(), runs);
    const changes = rates.map(({ gated, base }) => 100 * (gated / base - 1));
    return {
      ratios: [{ name, values: measured.values, baseName, base: bases[0] ?? [], target: 1.1 }],
      figures: [
        {
          name: `pgbench: change since ${version}, in each pair of runs`,
          unit: '%',
          values: changes,
          digits: 1,
        },
        lostRows(name, measured.keeper),
      ],
    };
  } finally {
    release.end();
  }
}
