/** Users' programs and workers of other releases read these keys. A rename in the code must not reach them. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { failoverJson } from '../../../src/cli/commands/failover.js';
import { forecastOf } from '../../../src/cluster/diagnosis/forecast/forecast.js';
import { predictFailover } from '../../../src/cluster/diagnosis/moves/failover.js';
import { nodeOf } from '../../../src/cluster/polls/cluster-poll.js';
import { reasons } from '../../../src/core/model/reasons.js';
import { statusOf } from '../../../src/diagnosis/status.js';
import type { RegistryJson } from '../../../src/postgres/voting/observation.js';
import type { SetReport, Timing } from '../../../src/settings/cluster/report.js';
import type { HbaReport } from '../../../src/settings/hba/report.js';
import type { CheckInput, HostReport } from '../../../src/upgrade/host/host-report.js';
import { Worker } from '../../../src/worker/worker.js';
import { run } from '../../simulation/runs/run.js';
import { clusterOf, gone } from '../../support/cluster-polls.js';
import { explained } from '../../support/diagnosis.js';

const file = new URL('../../../../test/unit/project/released-keys.json', import.meta.url);
const released: Record<string, string> = JSON.parse(readFileSync(file, 'utf8'));

function assertKept(subject: string, keys: readonly string[]) {
  const missing = (released[subject]?.split(' ') ?? []).filter((key) => !keys.includes(key));
  assert.deepEqual(missing, [], subject);
}

function keyPaths(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  if (Array.isArray(value)) return value.flatMap(keyPaths);
  return Object.entries(value).flatMap(([key, inner]) => [
    key,
    ...keyPaths(inner).map((path) => `${key}.${path}`),
  ]);
}

test('the JSON of status, explain and failover keeps its keys', () => {
  const blocked = clusterOf({ n1: { failure: gone }, n2: { observation: { replayPaused: true } } });
  assertKept('status', keyPaths([clusterOf(), blocked].map((cluster) => statusOf(cluster))));
  assertKept('explain', keyPaths([clusterOf(), blocked].map(explained)));
  assertKept(
    'failover',
    keyPaths(
      failoverJson({
        ...predictFailover(blocked, nodeOf(blocked, 'n2') ?? assert.fail()),
        obstacles: forecastOf(blocked).obstacles,
      }),
    ),
  );
});

test('the sentence of each reason code uses the released keys of its details', () => {
  for (const [code, text] of Object.entries(reasons))
    assertKept(`sentence ${code}`, text.match(/(?<=\{)\w+/g) ?? []);
});

test('decisions keep the keys of their details, which logs and events show', () => {
  const seen = new Set();
  for (let seed = 1; seed <= 6; seed++)
    run({
      seed,
      workerClass: Worker,
      prepare: (cluster) => {
        cluster.onRecord = ({ code, details }) => {
          seen.add(code);
          assertKept(`details ${code}`, Object.keys(details));
        };
      },
    });
  assert.ok(seen.has('promoted'));
});

/** The compiler checks these: the workers' reports, and the cluster state on a witness. */
export type StoredKeys = [
  SetReport['node' | 'trial' | 'applied' | 'overridden' | 'problems' | 'knowsHba'],
  NonNullable<SetReport['trial']>['id' | 'problems' | 'timing' | 'pools'],
  Timing['keepaliveTimeMs' | 'keepaliveCount' | 'leaseTtlMs'],
  HbaReport['node' | 'trial' | 'applied' | 'overriddenBy' | 'problems'],
  NonNullable<HbaReport['trial']>['setAt' | 'problems' | 'lockouts' | 'warnings'],
  HostReport['id' | 'node' | 'version' | 'archive' | 'provesLinks' | 'readers' | 'problems' | 'warnings'],
  CheckInput['id' | 'plan' | 'node' | 'dataDirectory' | 'ownConninfo' | 'masterConninfo' | 'cloneCommand'],
  RegistryJson['epoch' | 'version' | 'promotionId' | 'promotions' | 'systemIdentifier' | 'master'],
  RegistryJson['syncWish' | 'syncMembers' | 'syncNeeded' | 'syncWished' | 'voters' | 'nodes'],
];
