/** Fault suites on what `init` and `join` install, with the commit gate and so with a permit. */
import { setTimeout as delay } from 'node:timers/promises';
import { installation } from './failover-cluster.js';
import type { FaultScene, SceneOptions } from './fault-scene.js';
import { type Case, type Expected, faultSuite } from './fault-suite.js';
import { gateFolder, whyNoGate } from './gate-module.js';
import { assertStays } from './permit.js';

export function permitSuite(
  title: string,
  settings: Record<string, string>,
  declare: (step: Case) => void,
  scene: Partial<SceneOptions> = {},
): void {
  const gate = gateFolder(installation);
  faultSuite(
    title,
    { nodes: 3, syncNames: 'ANY 1 (*)', isInstalled: true, clientSlowdown: 4, settings, ...scene },
    (step) =>
      declare((name, options, run) =>
        step(name, gate === null ? { ...options, whyNot: whyNoGate } : options, run),
      ),
  );
}

export async function stillWrites(scene: FaultScene, afterMs: number): Promise<void> {
  await delay(afterMs);
  await scene.untilWriting(scene.master);
}

/** A case in which the master keeps its postmaster, a session and unlogged rows. */
export const staying =
  (disturb: (scene: FaultScene) => Promise<unknown>) =>
  async (scene: FaultScene): Promise<Expected> => {
    await assertStays(scene.master.server, async () => {
      scene.strike();
      await disturb(scene);
      await scene.untilWhole();
    });
    return { master: 'same', codes: [] };
  };
