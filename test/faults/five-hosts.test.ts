/** Five hosts split into a minority and a majority, into three parts, and into a ring. */
import { faultSuite, takenOver } from '../support/fault-suite.js';

const names = ['n1', 'n2', 'n3', 'n4', 'n5'];

faultSuite('partitions of five hosts', { nodes: 5, syncNames: `ANY 2 (${names.join(', ')})` }, (step) => {
  step('master and one standby cut off from the other three', { quick: true }, async (scene) => {
    const [beside, ...others] = scene.standbys.map(({ name }) => name);
    scene.strike();
    scene.hosts.split([scene.master.name, beside ?? ''], others);
    return takenOver(scene, ['master-suspected', 'master-ready', 'lease-lapsed', 'server-retired']);
  });

  step('master and two standbys cut off from the other two', {}, async (scene) => {
    const [one, two, ...others] = scene.standbys.map(({ name }) => name);
    scene.strike();
    scene.hosts.split([scene.master.name, one ?? '', two ?? ''], others);
    await scene.lasting(6000);
    return { master: 'same', codes: ['master-suspected', 'no-majority'] };
  });

  step('master cut off from the other four', {}, async (scene) => {
    scene.strike();
    scene.hosts.isolate(scene.master.name);
    return takenOver(scene, ['master-suspected', 'master-ready', 'lease-lapsed']);
  });

  step('2-2-1 partition: no majority for 6 s', {}, async (scene) => {
    const [one, two, three, four] = scene.standbys.map(({ name }) => name);
    scene.strike();
    scene.hosts.split([scene.master.name, one ?? ''], [two ?? '', three ?? ''], [four ?? '']);
    await scene.lasting(6000);
    return { master: 'either', codes: ['lease-lapsed', 'no-majority'] };
  });

  step('ring: each host reaches only its two neighbours', {}, async (scene) => {
    scene.strike();
    names.forEach((name, i) => {
      scene.hosts.cut(name, names[(i + 2) % names.length] ?? '');
    });
    await scene.lasting(8000);
    return { master: 'either', codes: [] };
  });

  step('moving partition: a second partition cuts off the new master', {}, async (scene) => {
    const [one, ...others] = scene.standbys.map(({ name }) => name);
    scene.strike();
    scene.hosts.split([scene.master.name, one ?? ''], others);
    const next = await scene.untilTakenOver();
    scene.hosts.heal();
    const rest = names.filter((name) => name !== next.name && name !== others.at(-1));
    scene.hosts.split([next.name, ...others.slice(-1).filter((name) => name !== next.name)], rest);
    await scene.lasting(8000);
    return { master: 'either', codes: ['master-ready', 'lease-lapsed'] };
  });
});
