/**
 * Operators edit the settings of servers and make mistakes. The cluster goes on, and a later partition loses
 * no commit (I10, I25).
 */
import { streamConninfo } from '../../model/cluster.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { alterStandbyNames, changeNodes, mustServe, restartWorker } from '../steps/cluster.js';
import { pausesReplay } from '../steps/streams.js';
import { barmanStreams, splitWithCommit } from './changed-settings.js';

/**
 * The standbys lag and lose their streams, so an operator's change reaches none of them. `restart` restarts
 * the master's worker. Then the standbys recover.
 */
function restartsBesideLaggards(stage: Stage, standbys: readonly string[], restart: () => void): void {
  const replays = standbys.map((name) => pausesReplay(stage.server(name)));
  stage.writeThrough('n1');
  stage.run(200);
  for (const name of standbys) stage.resetStream(name);
  changeNodes(stage, (nodes) => nodes);
  stage.run(500);
  restart();
  stage.run(30_000);
  for (const goOn of replays) goOn();
  stage.run(60_000);
}

const forgetsNames = {
  rule: "an operator's standby names are not replaced by the commit hold unless a cluster state shows sync",
  replacements: one('core/replication/altered-names.js', "observation.names !== '' || ", ''),
  shows: /are in force|sync is on/,
};

function setConninfo(stage: Stage, name: string, primaryConninfo: string): void {
  stage.server(name).alterSystem({ primaryConninfo });
  stage.server(name).reload();
  stage.resetStream(name);
}

/** A claim in a new epoch would re-point the standbys too, but commits wait until then. */
function expectSyncWithoutClaim(stage: Stage): void {
  const hasClaimed = stage.decisions('votes-held', 'n1').length > 0;
  stage.expect('sync is on without a claim', stage.row('n1').syncNeeded === 1 && !hasClaimed);
}

const byAnyName = one('core/roles/reconcile-standbys.js', 'told === link.voter', 'true');

export const editedSettings: readonly Scenario[] = [
  {
    name: 'I25 an operator sets primary_conninfo on the standbys without application_name',
    why: 'the master does not recognise these streams, so commits would wait for ever',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.run(5000);
      for (const name of ['n2', 'n3']) setConninfo(stage, name, 'host=n1 port=5432 user=repl password=new');
      stage.run(60_000);
      stage.writeThrough('n1');
      expectSyncWithoutClaim(stage);
    },
    without: {
      rule: 'a standby that streams under another name is re-pointed',
      replacements: byAnyName,
      shows: /./,
    },
  },
  {
    name: 'I25 an operator sets primary_conninfo on the standbys with application_name in capitals',
    why: 'PostgreSQL counts these streams, but the cluster state would say that no standby has the acknowledged commits',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.run(5000);
      for (const name of ['n2', 'n3']) setConninfo(stage, name, streamConninfo(name.toUpperCase(), 'n1'));
      stage.run(60_000);
      expectSyncWithoutClaim(stage);
      stage.powerOff('n1');
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'a standby that streams under another name is re-pointed',
      replacements: byAnyName,
      shows: /sync is on/,
    },
  },
  {
    name: 'I10 an operator gives two standbys the same primary_conninfo, with the name of one of them',
    why: 'the WAL of the other standby would count for the named one',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.run(5000);
      setConninfo(stage, 'n2', streamConninfo('n3', 'n1'));
      stage.run(60_000);
      splitWithCommit(stage);
    },
    without: {
      rule: 'a standby that streams under another name is re-pointed, and a shared name does not count',
      replacements: [...byAnyName, ...one('core/roles/master.js', 'ingestSenders(k, turn, m, arrived);', '')],
      shows: /^S[24]: |master/,
    },
  },
  {
    name: 'I10 an operator swaps the primary_conninfo of two standbys',
    why: 'each standby passes for the other, and both names show in pg_stat_replication',
    setting: { nodes: 5, names: 'FIRST 1 (n2)', onlyOnMaster: true },
    script(stage) {
      stage.run(5000);
      setConninfo(stage, 'n2', streamConninfo('n3', 'n1'));
      setConninfo(stage, 'n3', streamConninfo('n2', 'n1'));
      stage.run(60_000);
      splitWithCommit(stage);
    },
    without: {
      rule: 'a standby that streams under the name of another node is re-pointed, although its own name shows too',
      replacements: one('core/roles/reconcile-standbys.js', 'told !== undefined', 'false'),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I25 node_name is changed on all servers by a reload',
    why: 'each server would pass for another one, and no node would have a majority',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.run(5000);
      for (const name of ['n1', 'n2', 'n3']) stage.server(name).nodeName = `db-${name}`;
      stage.run(60_000);
      mustServe(stage, 60_000);
      stage.expectNotDecided('lease-lapsed');
      for (const name of ['n1', 'n2', 'n3']) stage.server(name).nodeName = null;
    },
    without: {
      rule: 'a server keeps its node name until it restarts',
      replacements: one(
        'core/history/foreign-server.js',
        'link.recognised === observation.startedAt',
        'false',
      ),
      shows: /lease-lapsed|^L1: /,
    },
  },
  {
    name: 'I10 sync is switched on with * as the standby name',
    why: 'PostgreSQL then waits for a standby, but the cluster state would say that sync is off',
    setting: { nodes: 5, names: '' },
    script(stage) {
      stage.run(5000);
      stage.configureStandbyNames('ANY 1 (*)');
      stage.run(60_000);
      splitWithCommit(stage);
    },
    without: {
      rule: '* stands for every registered node',
      replacements: one(
        'core/replication/sync-plan.js',
        'if (names.length === 0)',
        "if (names.includes('*')) return { kind: 'refused', why: '' };\n    if (names.length === 0)",
      ),
      shows: /^S[24]: |master/,
    },
  },
  {
    name: 'I25 standby names set by ALTER SYSTEM name an external receiver, and the worker restarts while no standby has the last cluster state',
    why: 'the commit hold would replace the names and the claim would reset it, so commits would stop waiting for the receiver',
    setting: { nodes: 6, names: '' },
    script(stage) {
      barmanStreams(stage);
      alterStandbyNames(stage, 'barman');
      stage.run(30_000);
      restartsBesideLaggards(stage, ['n2', 'n3', 'n4', 'n5'], () => restartWorker(stage));
      stage.expect(
        'the operator’s standby names are in force',
        stage.server('n1').configuration.autoNames === 'barman',
      );
    },
    without: forgetsNames,
  },
  {
    name: 'I25 an operator sets standby names by ALTER SYSTEM while no worker runs and no standby has the last cluster state',
    why: 'the worker has reported the desired configuration, but sync would stay off',
    setting: { nodes: 3, names: '' },
    script(stage) {
      restartsBesideLaggards(stage, ['n2', 'n3'], () => {
        stage.host('n1').killWorker();
        alterStandbyNames(stage, 'ANY 1 (n2, n3)');
        stage.run(200);
        stage.host('n1').startWorker();
      });
      stage.expect('sync is on', stage.row('n1').syncNeeded === 1);
    },
    without: forgetsNames,
  },
];
