/** A master without its worker outlasts worker_grace while no standby could take over. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { FaultScene } from '../support/fault-scene.js';
import { takenOver } from '../support/fault-suite.js';
import { untilPermit, untilSpared } from '../support/permit.js';
import { permitSuite, staying, stillWrites } from '../support/permit-faults.js';

async function outlastsGrace(scene: FaultScene): Promise<void> {
  await stillWrites(scene, 20_000);
  assert.equal((await untilPermit(scene.master.server, 'in-use')).graceLeftMs, null);
}

permitSuite('a master from init that nobody could replace', { 'pg_keeper.worker_grace': '15s' }, (step) => {
  step(
    'its worker is dead, and a standby loses power',
    { quick: true },
    staying(async (scene) => {
      await scene.master.worker.kill();
      await untilPermit(scene.master.server, 'in-use');
      await scene.powerOff(scene.standby(0));
      await outlastsGrace(scene);
      assert.match(
        (await scene.installed.attempt(scene.master, 'status')).text,
        /it stays master while they do/,
      );
    }),
  );

  step(
    "the workers' password has expired, and its worker is stopped",
    {},
    staying(async (scene) => {
      const { server, worker } = scene.master;
      await server.query(`alter role pgkeeper valid until '2001-01-01'`);
      await worker.stop();
      await outlastsGrace(scene).finally(() => server.query(`alter role pgkeeper valid until 'infinity'`));
    }),
  );

  step(
    'its worker is dead, and the standbys reject new streams until that is repaired',
    {},
    async (scene) => {
      await untilSpared(scene.master.server);
      const rule = 'host replication all all reject\n';
      const edit = (change: (text: string) => string) => {
        for (const { server } of scene.standbys) {
          const path = join(server.dataDirectory, 'pg_hba.conf');
          writeFileSync(path, change(readFileSync(path, 'utf8')));
          server.signalPostmaster('SIGHUP');
        }
      };
      scene.strike();
      await scene.master.worker.kill();
      edit((text) => rule + text);
      await outlastsGrace(scene).finally(() => edit((text) => text.replace(rule, '')));
      return takenOver(scene, ['master-ready']);
    },
  );
});
