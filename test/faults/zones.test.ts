/** Whole zones are cut off and lose power. Each outcome is compared with what `check` said before. */
import assert from 'node:assert/strict';
import type { TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { pgkeeper } from '../support/command-line.js';
import type { FaultScene } from '../support/fault-scene.js';
import { type Expected, faultSuite, takenOver } from '../support/fault-suite.js';
import { succeeds } from '../support/loopback-cluster.js';
import { assertNoneLost } from '../support/safety.js';

const on = ({ server }: TestNode, ...args: string[]) => pgkeeper([...args, '-d', server.conninfo()]);
const zoneOf = (scene: FaultScene, name: string) => scene.options.zones?.[name] ?? '';
const hostsIn = (scene: FaultScene, zone: string) =>
  scene.hosts.names.filter((name) => zoneOf(scene, name) === zone);
const nodesIn = (scene: FaultScene, zone: string) =>
  scene.cluster.nodes.filter(({ name }) => zoneOf(scene, name) === zone);
const home = (scene: FaultScene) => zoneOf(scene, scene.master.name);
const away = (scene: FaultScene) => (home(scene) === 'a' ? 'b' : 'a');

async function forecastFor(scene: FaultScene, zone: string): Promise<string> {
  const { findings } = JSON.parse((await on(scene.master, 'check', '--json')).out);
  const line = findings.find(({ text }: { text: string }) => text.startsWith(`if zone ${zone} is lost, `));
  return line?.text ?? assert.fail(`check says nothing of zone ${zone}`);
}

async function powerOff(scene: FaultScene, zone: string): Promise<void> {
  for (const name of hostsIn(scene, zone)) scene.hosts.unplug(name);
  await Promise.all(nodesIn(scene, zone).map((node) => scene.powerOff(node)));
}

function cutOff(scene: FaultScene, zone: string): void {
  const inside = hostsIn(scene, zone);
  scene.hosts.split(
    inside,
    scene.hosts.names.filter((name) => !inside.includes(name)),
  );
}

/** Checks every clause of the forecast while the fault lasts. The suite checks that no commit is lost. */
async function comesTrue(scene: FaultScene, forecast: string): Promise<Expected> {
  const [, names = '', verb] =
    /is lost, (.*) (stays master|takes over, and no commit is lost);/.exec(forecast) ?? assert.fail(forecast);
  const master = verb === 'stays master' ? scene.master : await scene.untilTakenOver();
  assert.ok(names.split(' or ').includes(master.name), `${master.name} is master, but ${forecast}`);
  await scene.lasting(4000);
  await scene.untilWriting(master);
  const status = JSON.parse((await on(master, 'status', '--json')).out);
  const commits = status.commits_in_two_zones
    ? 'commits stay in two zones'
    : status.sync === 'on'
      ? 'commits are then in one zone'
      : 'commits then wait for no standby';
  assert.ok(forecast.endsWith(commits), `${commits}, but ${forecast}`);
  return {
    master: master === scene.master ? 'same' : 'another',
    codes: status.commits_in_two_zones ? [] : ['one-zone'],
  };
}

function loss(which: (scene: FaultScene) => string, how: (scene: FaultScene, zone: string) => unknown) {
  return async (scene: FaultScene): Promise<Expected> => {
    const forecast = await forecastFor(scene, which(scene));
    scene.strike();
    await how(scene, which(scene));
    return comesTrue(scene, forecast);
  };
}

async function hostLoss(scene: FaultScene): Promise<Expected> {
  scene.strike();
  await scene.powerOff(scene.master);
  assert.equal(zoneOf(scene, (await scene.untilTakenOver()).name), home(scene));
  return takenOver(scene, ['master-ready']);
}

async function assertNoWrites(scene: FaultScene): Promise<void> {
  const since = performance.now();
  await scene.lasting(8000);
  assert.deepEqual(
    scene.all.filter(({ sentAt }) => sentAt > since),
    [],
  );
}

async function moveToSmallZone(scene: FaultScene): Promise<Expected> {
  await succeeds(on(scene.master, 'switchover', 'n3'));
  return { master: 'another', codes: ['handed-over'] };
}

const settings = { 'pg_keeper.auto_sync': 'on' };
const twoAndOne = { nodes: 3, syncNames: '', settings, zones: { n1: 'a', n2: 'a', n3: 'b' } };

faultSuite('zones: two nodes and one, 10 ms apart', twoAndOne, (step) => {
  step('the small zone is cut off', {}, loss(away, cutOff));
  step('the small zone loses power', {}, loss(away, powerOff));
  step("the master's host loses power, and its neighbour takes over", {}, hostLoss);
  step('a switchover to the small zone', {}, moveToSmallZone);
  step('the small zone is cut off with the master', {}, loss(home, cutOff));
  step('a second switchover to the small zone', {}, moveToSmallZone);
  step('the small zone loses power with the master', {}, loss(home, powerOff));

  // This comes last, because the failover removes the lost nodes.
  step(
    'the large zone loses power, and the operator promotes the last node',
    { quick: true },
    async (scene) => {
      const forecast = await forecastFor(scene, 'a');
      const [, advice = ''] =
        /no majority is left, .* runs pgkeeper (.*); no commit is lost$/.exec(forecast) ??
        assert.fail(forecast);
      scene.strike();
      await powerOff(scene, 'a');
      await assertNoWrites(scene);
      const last = scene.cluster.node('n3');
      await succeeds(on(last, ...advice.split(' '), '--yes'));
      await scene.untilWriting(last);
      assertNoneLost(await scene.lost(last), last.name);
      return { master: 'another', codes: ['operator-failover', 'master-ready'] };
    },
  );
});

const withWitness = {
  ...twoAndOne,
  nodes: 4,
  clientSlowdown: 2,
  zones: { n1: 'a', n2: 'a', n3: 'b', n4: 'b', w: 'c' },
};

faultSuite('zones: two nodes, two nodes and a witness, 10 ms apart', withWitness, (step) => {
  step("the master's zone loses power", {}, loss(home, powerOff));
  step("the master's zone is cut off", {}, loss(home, cutOff));
  step('the other zone loses power', {}, loss(away, powerOff));
  step('the other zone is cut off', {}, loss(away, cutOff));
  step(
    "the witness's zone is cut off",
    {},
    loss(() => 'c', cutOff),
  );
  step("the master's host loses power, and its neighbour takes over", {}, hostLoss);

  step("the master's zone loses one host after the other", {}, async (scene) => {
    const forecast = await forecastFor(scene, home(scene));
    for (const node of nodesIn(scene, home(scene))) if (node !== scene.master) await scene.powerOff(node);
    await scene.lasting(5000);
    scene.strike();
    await scene.powerOff(scene.master);
    return comesTrue(scene, forecast);
  });

  step(
    "the zones are cut apart but reach the witness, and then the master's zone loses power",
    {},
    async (scene) => {
      scene.hosts.split(hostsIn(scene, 'a'), hostsIn(scene, 'b'));
      await until('commits are in one zone', () => scene.decided('one-zone') > 0, 30_000);
      await scene.untilWriting(scene.master);
      assert.match(
        await forecastFor(scene, home(scene)),
        /too few synchronous standbys .*; acknowledged commits can be lost$/,
      );
      await powerOff(scene, home(scene));
      await assertNoWrites(scene);
      assert.equal(scene.decided('promoted'), 0);
      return { master: 'either', codes: ['one-zone', 'election-blocked'] };
    },
  );
});
