/**
 * The faults in which no process beside the server can stop an old master in time. Each runs with and without
 * the commit gate. Without it, the old master must acknowledge rows, or the case would prove nothing.
 */
import assert from 'node:assert/strict';
import { until } from '../../src/testbed/until.js';
import { failoverTimeMs, installation } from '../support/failover-cluster.js';
import type { FaultScene } from '../support/fault-scene.js';
import { type Expected, faultSuite } from '../support/fault-suite.js';
import { gateFolder, whyNoGate } from '../support/gate-module.js';
import { killGuards } from '../support/guards.js';
import { commitKinds, createCommitProcedure, PinnedClient } from '../support/pinned-client.js';
import { preparedServers } from '../support/prepared-servers.js';
import { assertNoneAcknowledged } from '../support/safety.js';
import { startKilled } from '../support/start-killed.js';

const grace = 'pg_keeper.worker_grace';

interface Fault {
  readonly name: string;
  readonly inject: (scene: FaultScene) => Promise<void> | void;
  /** Runs after the new master has acknowledged a row. */
  readonly comeBack?: (scene: FaultScene) => Promise<void> | void;
  /** An answer that had already passed the gate is delivered on waking, so only later commits count. */
  readonly isSuspension?: boolean;
}

/** The worker is stopped first, so that neither process can react to the death of the other. */
async function killWorkerAndGuard({ master }: FaultScene): Promise<void> {
  master.worker.freeze();
  killGuards(master);
  await master.worker.kill();
}

const suspension: Fault = {
  name: 'host suspended past T and resumed',
  inject: (scene) => scene.freeze(scene.master),
  // On a real host, the server races against its guard and against the new master's commit hold. Here it
  // always wins.
  comeBack: ({ master, hosts }) => {
    hosts.isolate(master.name);
    master.server.thaw();
  },
  isSuspension: true,
};

const unguarded: Fault = {
  name: 'worker and guard killed, and the host cut off',
  inject: async (scene) => {
    await killWorkerAndGuard(scene);
    scene.hosts.isolate(scene.master.name);
  },
};

const boot: Fault = {
  name: 'old master boots cut off, without worker and fence-after-boot',
  inject: async (scene) => {
    await killWorkerAndGuard(scene);
    scene.master.server.kill();
    scene.hosts.isolate(scene.master.name);
  },
  comeBack: ({ master }) => startKilled(master.server),
};

/**
 * Each kind of commit has two clients on the old master. The early one writes from before the fault. The late
 * one begins after the failover, because the early one may then still be waiting for an answer.
 */
async function runClients(scene: FaultScene, fault: Fault, hasGate: boolean) {
  const { server } = scene.master;
  const early = commitKinds.map((kind) => new PinnedClient(server, kind));
  const late = commitKinds.map((kind) => new PinnedClient(server, kind));
  const all = [...early, ...late];
  try {
    await createCommitProcedure(server);
    for (const client of late) await client.prepare();
    for (const client of early) client.start();
    await until('every kind of commit works', () => early.every((one) => one.acknowledged.length > 0));
    scene.strike();
    await fault.inject(scene);
    const next = await scene.untilTakenOver();
    const ofNext = scene.all.filter((row) => row.server === next.name && row.sentAt > scene.since);
    const firstAt = Math.min(...ofNext.map(({ at }) => at));
    const sentAfter = fault.isSuspension ? performance.now() : 0;
    await fault.comeBack?.(scene);
    for (const client of late) client.start();
    await scene.lasting(1000);
    // A closed gate answers after T. A wait for standbys would never end.
    await Promise.all(all.map((client) => client.stop((hasGate ? 3 : 0.2) * failoverTimeMs)));
    return commitKinds.map((kind) => ({
      kind,
      isRefused: late.some((client) => client.kind === kind && client.refusals.length > 0),
      rows: all
        .flatMap((client) => (client.kind === kind ? client.acknowledged : []))
        .filter(({ at, sentAt }) => at > firstAt && sentAt > sentAfter),
    }));
  } finally {
    await Promise.all(all.map((client) => client.stop()));
  }
}

async function runCase(scene: FaultScene, name: string, fault: Fault, hasGate: boolean): Promise<Expected> {
  const isSync = scene.options.syncNames !== '';
  const kinds = await runClients(scene, fault, hasGate);
  if (hasGate) assertNoneAcknowledged(kinds.flatMap(({ rows }) => rows));
  for (const { kind, isRefused, rows } of kinds) {
    // With a permit, commits wait for the standbys instead, until the watcher ends the server.
    if (hasGate && isSync && scene.options.settings?.[grace] !== '0')
      await until('the old master has ended', () => !scene.master.server.isRunning());
    else if (hasGate) assert.ok(isRefused, `the gate refuses a commit of the kind "${kind}"`);
    else if (!isSync || kind === 'local' || kind === 'off')
      assert.ok(rows.length > 0, `without the gate, the old master acknowledges the kind "${kind}"`);
  }
  const counts = Object.fromEntries(kinds.map(({ kind, rows }) => [kind, rows.length]));
  return {
    master: 'another',
    codes: ['master-ready'],
    mayOverlap: !isSync && (!hasGate || fault.isSuspension === true),
    lateRows: { fault: name, hasGate, counts },
  };
}

const folder = gateFolder(installation);
const modes = [
  { mode: 'sync off', syncNames: '', faults: [suspension, unguarded, boot] },
  { mode: 'sync on', syncNames: 'ANY 1 (n1, n2, n3)', faults: [suspension] },
  { mode: 'sync on, no permit', syncNames: 'ANY 1 (n1, n2, n3)', faults: [suspension], noPermit: true },
];

for (const { mode, syncNames, faults, noPermit } of modes)
  for (const hasGate of noPermit ? [true] : [true, false]) {
    const settings = { max_prepared_transactions: '20', ...(noPermit && { [grace]: '0' }) };
    // The cached data directory will do, because every server raises the limit.
    faultSuite(
      'the commit gate',
      { nodes: 3, syncNames, gate: hasGate, settings, ...preparedServers() },
      (step) => {
        for (const fault of faults) {
          const name = `${mode}: ${fault.name}`;
          step(
            `${name}; ${hasGate ? 'with' : 'without'} the gate`,
            { whyNot: hasGate && folder === null ? whyNoGate : null },
            (scene) => runCase(scene, name, fault, hasGate),
          );
        }
      },
    );
  }
