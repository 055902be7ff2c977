/** The master dies when sync is configured in the files, but not yet recorded in the registry. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { defaultSettings } from '../support/core-state.js';
import { Cluster } from './model/cluster.js';

test('after a promotion with newly configured sync, no node outside R releases a commit', () => {
  const desiredSync = 'ANY 1 (n1, n2, n3)';
  const topology = {
    nodes: 3,
    witnesses: 0,
    desiredSync: '',
    settings: defaultSettings,
    latencyMs: 0.5,
    clockError: 0,
  };
  const cluster = new Cluster(topology, 1, Worker, true);
  const { world, watcher, hosts } = cluster;
  cluster.start();
  world.runUntil(60_000);
  const first = hosts[0];
  assert.ok(first !== undefined);
  first.killWorker();
  for (const { server } of hosts) {
    server.alterSystem({ userNames: desiredSync });
    server.reload();
  }
  let names: string | null = null;
  cluster.onDecision = (host, code) => {
    if (code === 'promoted') names = host.server.configuration.autoNames;
  };
  first.server.crash('test');
  world.runUntil(110_000);
  assert.deepEqual(watcher.violations, []);
  assert.equal(
    names,
    'pgkeeper_hold',
    'commits are held until the cluster state is established and the setting matches R',
  );
  assert.equal(cluster.row?.syncNeeded, 1);
});
