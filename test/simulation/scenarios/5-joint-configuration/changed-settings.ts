/** What people set while all is well, and a fault that comes later: what a worker takes over, and from when on (I1, I10). */
import { streamConninfo } from '../../model/cluster.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import {
  alterStandbyNames,
  changeNodes,
  mustServe,
  removeNode,
  removeNodes,
  restartWorker,
  seemsDead,
} from '../steps/cluster.js';
import { killWorkerAndGuard } from '../steps/guards.js';

/** n1 and n2 on one side of a cut: n2 has a commit that was acknowledged, as the names on n1 demand. Nobody may lead without it. */
export function splitWithCommit(stage: Stage, ...withMaster: readonly string[]): void {
  const others = ['n3', 'n4', 'n5'];
  stage.cut(['n1', 'n2', ...withMaster], others);
  stage.run(1000);
  stage.writeThrough('n1');
  stage.neverMaster(others, 60_000);
}

function reloadSettings(stage: Stage, change: Record<string, number>): void {
  for (const host of stage.cluster.hosts) {
    host.settings = { ...host.settings, ...change };
    host.worker?.changeSettings({ ...host.settings, name: host.name, seed: 7 });
  }
}

/** As after_command would. */
function barmanFollows(stage: Stage, master: string): void {
  const receiver = stage.server('n6');
  receiver.alterSystem({ primaryConninfo: streamConninfo('barman', master) });
  receiver.reload();
}

/** n6 is a receiver by the name of barman, and no node. */
export function barmanStreams(stage: Stage): void {
  removeNodes(stage, 'n6');
  stage.host('n1').hint();
  stage.until('five voters', () => stage.row('n1').voters.length === 5);
  killWorkerAndGuard(stage.host('n6'));
  stage.server('n6').nodeName = 'barman';
  barmanFollows(stage, 'n1');
  stage.run(20_000);
}

export const changedSettings: readonly Scenario[] = [
  {
    name: 'I10 sync off: people set the names by ALTER SYSTEM on the master',
    why: 'commits would wait for a standby, and the registry say that none has to be asked',
    setting: { nodes: 5, names: '' },
    play(stage) {
      stage.run(5000);
      alterStandbyNames(stage, 'ANY 1 (n2, n3, n4, n5)');
      stage.run(60_000);
      splitWithCommit(stage);
    },
    without: {
      rule: 'names that are in effect and not ours are a wish',
      replacements: one(
        'core/replication/master-sync.js',
        '!changed && isAltered(k, m, file, effective)',
        'false',
      ),
      shows: /master|^S2/,
    },
  },
  {
    name: 'I10 the names ask for a node and for a receiver that is none',
    why: 'as long as that one streams the cluster would count as being set up, and the registry say that sync is off',
    setting: { nodes: 6, names: '' },
    play(stage) {
      barmanStreams(stage);
      stage.configureStandbyNames('ANY 2 (n1, n2, barman)');
      stage.run(60_000);
      splitWithCommit(stage, 'n6');
    },
    without: {
      rule: 'who is no node is waited for no longer than T before the wish is taken over',
      replacements: one('core/replication/master-sync.js', 'voterNamed(k, row.name) !== undefined', 'true'),
      shows: /master|^S2/,
    },
  },
  {
    name: 'I25 the names ask for a receiver alone, which is away for a moment, and later the master is lost',
    why: 'sync would count as degraded for good, and everybody wait for the master',
    setting: { nodes: 6, names: '' },
    play(stage) {
      barmanStreams(stage);
      stage.configureStandbyNames('barman');
      stage.run(30_000);
      stage.server('n6').stop(() => undefined);
      stage.run(3000);
      stage.server('n6').start();
      stage.run(60_000);
      stage.powerOff('n1');
      barmanFollows(stage, stage.untilAnyMaster(['n2', 'n3', 'n4', 'n5']));
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'names that no node has are none of our business',
      replacements: one(
        'core/replication/master-sync.js',
        "wish.kind === 'wish' && !namesNobody(wish)",
        "wish.kind === 'wish'",
      ),
      shows: /is master/,
    },
  },
  {
    name: 'I25 sync on: people misspell all names, and later the master is lost',
    why: 'sync would be switched off, and nobody told',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.run(5000);
      stage.configureStandbyNames('ANY 1 (node2, node3)');
      stage.run(30_000);
      stage.expect('sync is on', stage.row('n1').syncNeeded === 1);
      stage.writeThrough('n1');
      stage.powerOff('n1');
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'the names in force stay when the new ones are nobody’s',
      replacements: one(
        'core/replication/master-sync.js',
        'isManaged(registry) && !isKept',
        'isManaged(registry)',
      ),
      shows: /sync is on/,
    },
  },
  {
    name: 'I10 sync off: people ask for two standbys by ALTER SYSTEM, and one stalls while that is taken over',
    why: 'the change is given up, and with the hold their names would go',
    setting: { nodes: 3, names: '' },
    play(stage) {
      stage.run(5000);
      alterStandbyNames(stage, 'ANY 2 (n2, n3)');
      stage.untilDecision('n1', 'sync-change', 20_000);
      stage.stallStream('n3');
      const commit = stage.write('n1');
      stage.untilDecision('n1', 'sync-change-abandoned', 20_000);
      stage.run(1000);
      stage.expect('the commit waits for both', !commit.acknowledged);
      stage.letStreamGo('n3');
      stage.run(30_000);
      stage.expect('sync is on', stage.row('n1').syncNeeded === 2);
    },
    without: {
      rule: 'names set by ALTER SYSTEM come back after the hold',
      replacements: one('core/replication/master-sync.js', 'names: alteredNames(m)', 'names: null'),
      shows: /waits for both|sync is on/,
    },
  },
  {
    name: 'I10 somebody saves postgresql.conf with a syntax error above the names, and later the master is cut off',
    why: 'pg_file_settings ends there: the line would seem to be gone, and sync be switched off',
    setting: { nodes: 5, names: 'FIRST 1 (n1, n2, n3, n4, n5)' },
    play(stage) {
      stage.run(5000);
      stage.server('n1').filesAreBroken = true;
      stage.run(20_000);
      stage.expect('sync is on', stage.row('n1').syncNeeded === 1);
      splitWithCommit(stage);
      stage.server('n1').filesAreBroken = false;
    },
    without: {
      rule: 'files that cannot be read tell no wish',
      // And are no reason to change the set, which hides it.
      replacements: [
        ...one('core/replication/master-sync.js', 'answer.readable || ', 'true || '),
        ...one('core/replication/master-sync.js', '!m.filesWork || ', ''),
      ],
      shows: /sync is on/,
    },
  },
  {
    name: 'I1 sync off: T and lease_ttl are lowered by a reload, and much later the votes of the master are reset',
    why: 'it would believe in its votes for as long as they were taken for, and others wait no longer than the new T',
    setting: {
      nodes: 3,
      names: '',
      settings: { keepaliveTimeMs: 20_000, keepaliveCount: 3, leaseTtlMs: 40_000 },
    },
    play(stage) {
      stage.writeAll();
      stage.run(5000);
      reloadSettings(stage, { leaseTtlMs: 10_000, keepaliveTimeMs: 5000 });
      stage.run(60_000);
      seemsDead(stage, 'n1', ['n2', 'n3']);
      stage.untilAnyMaster(['n2', 'n3']);
      stage.run(5000);
    },
    without: {
      rule: 'a vote is good for no longer than the present lease_ttl',
      replacements: one('core/links/renewal.js', 'Math.min(vote.ttlMs, k.settings.leaseTtlMs)', 'vote.ttlMs'),
      shows: /^S1: /,
    },
  },
  {
    name: 'I25 T and lease_ttl are raised by a reload, and the workers go on',
    why: 'votes run out after the time that they were taken for, and would be renewed at the pace of the new one',
    setting: { nodes: 3, names: '' },
    play(stage) {
      stage.writeAll();
      stage.run(5000);
      reloadSettings(stage, { keepaliveTimeMs: 20_000 });
      stage.run(1000);
      reloadSettings(stage, { leaseTtlMs: 40_000 });
      stage.run(60_000);
      stage.expectNotDecided('lease-lapsed');
    },
    without: {
      rule: 'a vote is renewed by the time that the voter has for it',
      replacements: one('core/lease/lease.js', 'link.vote.ttlMs / 3', 'k.settings.leaseTtlMs / 3'),
      shows: /lease-lapsed/,
    },
  },
  {
    name: 'I10 sync is switched off, and people misspell the names by ALTER SYSTEM, and correct them',
    why: 'these would pass for ours from before, and the registry say that nobody has to be asked',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)' },
    play(stage) {
      stage.run(5000);
      stage.configureStandbyNames('');
      stage.run(30_000);
      for (const autoNames of ['ANY 1 (node2, node3)', 'ANY 1 (n2, n3, n4, n5)']) {
        alterStandbyNames(stage, autoNames);
        stage.run(60_000);
      }
      splitWithCommit(stage);
    },
    without: {
      rule: 'with sync off no names are ours',
      replacements: [
        ...one('core/replication/master-sync.js', 'isManaged(registry) ? expected : null', 'expected'),
        ...one('core/replication/foreign-names.js', ' : null;', " : '';"),
      ],
      shows: /master|^S2/,
    },
  },
  {
    name: 'I10 sync off: people set the names by ALTER SYSTEM while the worker is stopped, and a node is away when it starts',
    why: 'its claim would reset names that nobody has read',
    setting: { nodes: 5, names: '' },
    play(stage) {
      stage.run(5000);
      stage.powerOff('n5');
      stage.host('n1').stopWorker();
      stage.run(500);
      alterStandbyNames(stage, 'ANY 1 (n2, n3, n4, n5)');
      stage.run(500);
      stage.host('n1').startWorker();
      stage.run(60_000);
      stage.expect('sync is on', stage.row('n1').syncNeeded === 1);
    },
    without: {
      rule: 'a claim takes back nothing but its own hold',
      replacements: one('core/election/new-epoch.js', "names === null && e.cause === 'claim'", 'false'),
      shows: /sync is on/,
    },
  },
  {
    name: 'I25 the only node that the names mean is removed, and later the master is lost',
    why: 'sync would count as degraded, and everybody wait for the master',
    setting: { nodes: 5, names: 'FIRST 1 (n2)' },
    play(stage) {
      stage.run(5000);
      removeNode(stage, 'n2');
      stage.run(60_000);
      stage.writeThrough('n1');
      stage.powerOff('n1');
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'where nobody is left whom the names mean sync is off',
      replacements: one(
        'core/replication/master-sync.js',
        'return { ...noWish, text: wish.text }',
        'return wish',
      ),
      shows: /^L1: /,
    },
  },
  {
    name: 'I10 the only node that the names mean is removed, and added again later',
    why: 'where they were set by ALTER SYSTEM only the registry remembers them',
    setting: { nodes: 2, witnesses: 1, names: '' },
    play(stage) {
      alterStandbyNames(stage, 'ANY 1 (n1, n2)');
      stage.run(30_000);
      const { nodes } = stage.row('n1');
      stage.powerOff('n2');
      stage.run(30_000);
      removeNode(stage, 'n2');
      stage.run(30_000);
      restartWorker(stage);
      stage.run(10_000);
      changeNodes(stage, () => nodes);
      stage.boot('n2');
      stage.run(120_000);
      stage.expect('sync is on', stage.row('n1').syncNeeded === 1);
    },
    without: {
      rule: 'a wish that nobody can fulfil now is remembered',
      replacements: one('core/replication/master-sync.js', '...noWish, text: wish.text', '...noWish'),
      shows: /sync is on/,
    },
  },
];
