/**
 * Wall-clock jumps for the server, worker and guard of a host. Monotonic clocks are unaffected, as on real
 * hosts.
 */
import { faultSuite, takenOver } from '../support/fault-suite.js';
import { WallClocks, whyNoWallClocks } from '../support/wall-clocks.js';

const whyNot = whyNoWallClocks();
const clocks = whyNot === null ? new WallClocks() : null;
process.once('exit', () => clocks?.remove());

const hour = 3600;
const setClock = ({ name }: { readonly name: string }, seconds: number) => clocks?.set(name, seconds);

faultSuite(
  'clock jumps on three hosts',
  { nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)', environmentOf: (name) => clocks?.environmentOf(name) ?? {} },
  (step) => {
    step('clock of the master one hour ahead', { whyNot }, async (scene) => {
      scene.strike();
      setClock(scene.master, hour);
      await scene.lasting(5000);
      return { master: 'same', codes: [] };
    });

    step('clock of the master set back two hours', { whyNot }, async (scene) => {
      scene.strike();
      setClock(scene.master, -hour);
      await scene.lasting(5000);
      return { master: 'same', codes: [] };
    });

    step('clocks of both standbys set back one hour', { whyNot }, async (scene) => {
      scene.strike();
      for (const node of scene.standbys) setClock(node, -hour);
      await scene.lasting(5000);
      return { master: 'same', codes: [] };
    });

    step(
      'clocks of both standbys set ahead two hours, then the master crashes',
      { whyNot },
      async (scene) => {
        scene.strike();
        for (const node of scene.standbys) setClock(node, hour);
        await scene.lasting(500);
        await scene.crashMaster('server');
        return takenOver(scene, ['master-crashed', 'master-ready']);
      },
    );

    step('clocks of all hosts an hour apart, and the master is cut off', { whyNot }, async (scene) => {
      scene.strike();
      for (const [i, node] of scene.cluster.nodes.entries()) setClock(node, (i - 1) * hour);
      await scene.lasting(500);
      scene.hosts.isolate(scene.master.name);
      return takenOver(scene, ['master-suspected', 'master-ready', 'lease-lapsed']);
    });

    step(
      'master cut off, and a standby’s clock set back an hour during the lease',
      { whyNot },
      async (scene) => {
        scene.strike();
        scene.hosts.isolate(scene.master.name);
        setClock(scene.standby(0), -2 * hour);
        return takenOver(scene, ['master-suspected', 'master-ready', 'lease-lapsed']);
      },
    );

    step(
      'master cut off, and a standby’s clock set back while its reply is in flight',
      { whyNot },
      async (scene) => {
        const standby = scene.standby(0);
        scene.strike();
        // TCP sends no keepalives while it retransmits.
        scene.hosts.cutOneWay(standby.name, scene.master.name);
        await scene.lasting(800);
        scene.hosts.isolate(scene.master.name);
        setClock(standby, -3 * hour);
        return takenOver(scene, ['master-suspected', 'master-ready', 'lease-lapsed']);
      },
    );
  },
);
