/** Benchmark cases `release` and `detection`, which compare with the last release. */

import { setTimeout as delay } from 'node:timers/promises';
import { lastRelease, ReleasedProgram } from '../support/released-program.js';
import type { Results } from './figure.js';
import { gatedCluster, ratePairs } from './gate.js';
import { crashesOn, lostRows } from './outages.js';
import type { Site } from './site.js';
import { initTimes } from './site.js';
import { betweenBases, inTurns } from './turns.js';
import { WithPgkeeper } from './with-pgkeeper.js';

export async function withLastRelease<T>(work: (release: ReleasedProgram) => Promise<T>): Promise<T> {
  const release = ReleasedProgram.build(lastRelease);
  if (release === null) throw new Error(`the git history lacks release ${lastRelease}`);
  try {
    return await work(release);
  } finally {
    release.end();
  }
}

/** A crash and commits with the commit gate. */
export function measureRelease(site: Site, runs: number): Promise<Results> {
  return withLastRelease(async (release) => {
    const present = () => gatedCluster(site);
    const released = () => gatedCluster(site, { release });
    const [name, baseName] = ['crash with this release', `crash with ${lastRelease}`];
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
          name: `pgbench: change since ${lastRelease}, in each pair of runs`,
          unit: '%',
          values: changes,
          digits: 1,
        },
        lostRows(name, measured.keeper),
      ],
    };
  });
}

/** The faults alternate between two clusters from `init` and `join`, one of each release, both with the gate. */
export function measureDetection(site: Site, runs: number): Promise<Results> {
  return withLastRelease(async (release) => {
    const present = new WithPgkeeper(site, await site.installed({ hasGate: true }), initTimes);
    const released = new WithPgkeeper(site, await site.installed({ hasGate: true, release }), initTimes);
    const faults = [
      ['crash', 'crash', 0],
      ['frozen host', 'freeze', 5000],
      ['stopped postmaster', 'stopPostmaster', 5000],
    ] as const;
    const times = await inTurns(
      faults.flatMap(([name, fault, waitMs]) =>
        [present, released].map((keeper) => ({
          name,
          runs,
          measure: async () => {
            // The workers rest T after the last change.
            await delay(10_000);
            return waitMs + (await keeper[fault]());
          },
        })),
      ),
    );
    return {
      ratios: faults.map(([name], i) => ({
        name: `${name} at T = 5 s`,
        values: times[2 * i] ?? [],
        baseName: `the same with ${lastRelease}`,
        base: times[2 * i + 1] ?? [],
        target: 1,
      })),
      figures: [lostRows('detection', present)],
    };
  });
}
