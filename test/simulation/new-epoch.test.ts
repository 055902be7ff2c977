/** The start of an epoch when some of the synchronous standbys are missing. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Worker } from '../../src/worker/worker.js';
import { defaultSettings } from '../support/core-state.js';
import { boot } from './faults/process-faults.js';
import { Cluster } from './model/cluster.js';

test('a master that restarts with only one of its two synchronous standbys lowers k to 1', () => {
  const topology = {
    nodes: 3,
    witnesses: 0,
    desiredSync: 'ANY 2 (n1, n2, n3)',
    settings: defaultSettings,
    latencyMs: 0.5,
    clockError: 0,
  };
  const cluster = new Cluster(topology, 1, Worker, true);
  const { world, watcher, hosts } = cluster;
  cluster.start();
  world.runUntil(60_000);
  assert.equal(cluster.row?.syncNeeded, 2);
  for (const host of hosts) host.powerOff();
  world.runUntil(61_000);
  for (const host of hosts.slice(0, 2)) boot(cluster, host);
  world.runUntil(150_000);
  assert.deepEqual(watcher.violations, []);
  assert.equal(hosts[0]?.server.writable, true);
  assert.equal(cluster.row?.syncNeeded, 1);
  assert.ok(watcher.lastAcknowledged > 140_000, 'the master accepts writes without the third node');
});
