/** How the cost of a failover grows with the cluster. All times are simulated. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { median } from '../bench/figure.js';
import { SessionsModel } from './model/voter-sessions.js';
import { Stage } from './scenarios/stage.js';

const seeds = [1, 2, 3, 4, 5, 6, 7];
/** As after `init`. */
const settings = { keepaliveTimeMs: 1000, keepaliveCount: 5, leaseTtlMs: 3333 };

function begin(nodes: number, seed: number, latencyMs = 0.5) {
  const stage = new Stage(
    { nodes, names: `ANY ${(nodes - 1) / 2} (*)`, latencyMs, settings },
    seed,
    Worker,
    false,
  );
  stage.begin();
  return { stage, standbys: stage.cluster.hosts.slice(1).map(({ name }) => name) };
}

test('a failover of nine nodes needs at most five times the statements of three', (t) => {
  const sent = t.mock.method(SessionsModel.prototype, 'command').mock;
  const count = (nodes: number, seed: number) => {
    // The election then takes over a second, as on a busy machine, so the polls of the waiting nodes count too.
    const { stage, standbys } = begin(nodes, seed, 40);
    sent.resetCalls();
    stage.server('n1').crash('the test');
    stage.untilAnyMaster(standbys);
    return sent.callCount();
  };
  const [three = 0, nine = 0] = [3, 9].map((nodes) => median(seeds.map((seed) => count(nodes, seed))));
  assert.ok(three > 0 && three <= 70, `three nodes sent ${three}`);
  assert.ok(nine <= 5 * three, `nine nodes sent ${nine}, and three ${three}`);
});

const losses = {
  server: (stage: Stage, name: string) => stage.server(name).crash('the test'),
  worker: (stage: Stage, name: string) => stage.host(name).killWorker(),
  host: (stage: Stage, name: string) => stage.powerOff(name),
};

// The votes of a lost host are free only after lease_ttl.
for (const [step, lost, maxMs] of [
  ['election-first', 'server', 150],
  ['election-first', 'worker', 350],
  ['election-first', 'host', 750],
  ['votes-held', 'server', 150],
  ['votes-held', 'worker', 350],
  ['votes-held', 'host', settings.leaseTtlMs + 700],
] as const)
  test(`the next candidate is master ${maxMs} ms after the first has lost its ${lost} at ${step}`, () => {
    const times = seeds.map((seed) => {
      const { stage, standbys } = begin(5, seed);
      stage.server('n1').crash('the test');
      stage.until(step, () => stage.decisions(step).length > 0);
      const lostAt = stage.now;
      losses[lost](stage, stage.expectDecided(step).host);
      stage.untilAnyMaster(['n1', ...standbys]);
      return stage.now - lostAt;
    });
    assert.ok(median(times) <= maxMs, times.join());
  });
