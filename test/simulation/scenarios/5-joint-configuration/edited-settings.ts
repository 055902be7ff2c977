/** People edit the files of servers, and make mistakes: all goes on, and no commit is lost in a cut that comes later (I10, I25). */
import { streamConninfo } from '../../model/cluster.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { alterStandbyNames, changeNodes, mustServe, restartWorker } from '../steps/cluster.js';
import { pausesReplay } from '../steps/streams.js';
import { barmanStreams, splitWithCommit } from './changed-settings.js';

/** Standbys lag and lose their streams, so that a row of people gets to nobody. `restart` is of the master's worker. Then all is well again. */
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
  rule: 'names of people do not give way to the hold where no row tells of sync',
  replacements: one('core/replication/altered-names.js', "obs.names !== '' || ", ''),
  shows: /are in force|sync is on/,
};

function setConninfo(stage: Stage, name: string, primaryConninfo: string): void {
  stage.server(name).alterSystem({ primaryConninfo });
  stage.server(name).reload();
  stage.resetStream(name);
}

const byAnyName = one('core/roles/reconcile-standbys.js', 'told === link.voter', 'true');

export const editedSettings: readonly Scenario[] = [
  {
    name: 'I25 people set primary_conninfo on the standbys, and leave application_name out',
    why: 'the master does not know these streams: commits would wait for ever',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.run(5000);
      for (const name of ['n2', 'n3']) setConninfo(stage, name, 'host=n1 port=5432 user=repl password=new');
      stage.run(60_000);
      stage.writeThrough('n1');
      stage.expect('sync is on', stage.row('n1').syncNeeded === 1);
    },
    without: {
      rule: 'who streams from the master under another name is pointed anew',
      replacements: byAnyName,
      shows: /./,
    },
  },
  {
    name: 'I25 the same, and they write the names in capitals',
    why: 'PostgreSQL counts these streams, and the registry would say that nobody has what was acknowledged',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.run(5000);
      for (const name of ['n2', 'n3']) setConninfo(stage, name, streamConninfo(name.toUpperCase(), 'n1'));
      stage.run(60_000);
      stage.expect('sync is on', stage.row('n1').syncNeeded === 1);
      stage.powerOff('n1');
      mustServe(stage, 60_000);
    },
    without: {
      rule: 'the same',
      replacements: byAnyName,
      shows: /sync is on/,
    },
  },
  {
    name: 'I10 people give two standbys the same primary_conninfo, with the name of one of them',
    why: 'what the other one has would count as being on that one',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.run(5000);
      setConninfo(stage, 'n2', streamConninfo('n3', 'n1'));
      stage.run(60_000);
      splitWithCommit(stage);
    },
    without: {
      rule: 'the same',
      replacements: byAnyName,
      shows: /^S[24]: |master/,
    },
  },
  {
    name: 'I10 people swap the primary_conninfo of two standbys',
    why: 'each passes for the other one, and both names are there',
    setting: { nodes: 5, names: 'FIRST 1 (n2)', onlyOnMaster: true },
    play(stage) {
      stage.run(5000);
      setConninfo(stage, 'n2', streamConninfo('n3', 'n1'));
      setConninfo(stage, 'n3', streamConninfo('n2', 'n1'));
      stage.run(60_000);
      splitWithCommit(stage);
    },
    without: {
      rule: 'who streams under the name of another node is pointed anew, though that name is there',
      replacements: one('core/roles/reconcile-standbys.js', 'told !== undefined', 'false'),
      shows: /^S[24]: /,
    },
  },
  {
    name: 'I25 node_name is changed on all servers by a reload',
    why: 'each of them would pass for another server, and nobody have a majority',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    play(stage) {
      stage.run(5000);
      for (const name of ['n1', 'n2', 'n3']) stage.server(name).nodeName = `db-${name}`;
      stage.run(60_000);
      mustServe(stage, 60_000);
      stage.expectNotDecided('lease-lapsed');
      for (const name of ['n1', 'n2', 'n3']) stage.server(name).nodeName = null;
    },
    without: {
      rule: 'a server stays who it was until it is started anew',
      replacements: one('core/history/foreign-server.js', 'link.recognised === obs.startedAt', 'false'),
      shows: /lease-lapsed|^L1: /,
    },
  },
  {
    name: 'I10 sync is switched on for *, whoever that is',
    why: 'PostgreSQL waits for a standby then, and the registry would say that none has to be asked',
    setting: { nodes: 5, names: '' },
    play(stage) {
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
    name: 'I25 names by ALTER SYSTEM ask for a receiver, and the worker is started anew while no standby gets the last row',
    why: 'the hold would take their place, and the claim that follows reset it: commits wait for that receiver no more',
    setting: { nodes: 6, names: '' },
    play(stage) {
      barmanStreams(stage);
      alterStandbyNames(stage, 'barman');
      stage.run(30_000);
      restartsBesideLaggards(stage, ['n2', 'n3', 'n4', 'n5'], () => restartWorker(stage));
      stage.expect(
        'the names of people are in force',
        stage.server('n1').configuration.autoNames === 'barman',
      );
    },
    without: forgetsNames,
  },
  {
    name: 'I25 the same with names of nodes, which people set while no worker runs',
    why: 'the worker has told of that wish, and sync would stay off',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
