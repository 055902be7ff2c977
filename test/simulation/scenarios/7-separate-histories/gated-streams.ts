/** What only the commit gate can see of a stream: a second sender of one standby (I70), and another history (I71). */
import type { Cluster } from '../../model/cluster.js';
import type { GateModel } from '../../model/gate.js';
import { takeDataOf } from '../../model/own-server.js';
import type { Scenario, Without } from '../scenario.js';
import type { Setting } from '../setting.js';
import type { Stage } from '../stage.js';
import { promotedToSameNumber, promotedWithOneFollower } from '../steps/cluster.js';

function gatesMake(mistake: GateModel['mistake']): (cluster: Cluster) => void {
  return ({ hosts }) => {
    for (const { server } of hosts) if (server.gate !== null) server.gate.mistake = mistake;
  };
}

const fiveNodes: Setting = {
  nodes: 5,
  names: 'ANY 1 (n1, n2, n3)',
  neverMaster: ['n3', 'n4', 'n5'],
  gate: true,
};

const withoutComparison: Without = {
  rule: 'a WAL receiver compares the WAL that it has replayed with that of its source',
  replacements: [],
  inModel: gatesMake('compares-no-wal'),
  shows: /^S5: n3/,
};

function untilRefused(stage: Stage, source: string): void {
  const refusal = `cannot stream from ${source}: the gate refuses another history`;
  stage.until(`n3 refuses ${source}`, () => stage.server('n3').loggedRefusal === refusal);
}

export const gatedStreams: readonly Scenario[] = [
  {
    name: 'I70 a standby connects again before the master has noticed the end of its last connection',
    why: 'both senders have confirmed the commit, and PostgreSQL takes them for two standbys',
    setting: { nodes: 3, names: 'ANY 2 (n2, n3)', gate: true },
    script(stage) {
      const { recovery } = stage.server('n2');
      const senders = () => stage.server('n1').senders.filter(({ name }) => name === 'n2');
      stage.stallStream('n3');
      const commit = stage.write('n1');
      stage.run(100);
      // The end of the connection does not reach the master.
      for (const { connection } of senders()) connection.onEnd[1] = () => undefined;
      stage.resetStream('n2');
      stage.until('n2 streams again', () => senders().length === 2 && recovery.receiver?.sender !== null);
      stage.never('the commit is acknowledged', 500, () => commit.acknowledged);
      stage.letStreamGo('n3');
      stage.until('the commit is acknowledged', () => commit.acknowledged);
    },
    without: {
      rule: 'a commit counts the names of the standbys, and not their senders',
      replacements: [],
      inModel: gatesMake('counts-senders'),
      shows: /^S4: /,
    },
  },
  {
    name: 'I71 a standby of another history shows no cluster state, and is pointed at the new master',
    why: 'its master died with a lock on the cluster state, so nobody sees whose timeline it has',
    setting: fiveNodes,
    script(stage) {
      const { recovery } = stage.server('n3');
      promotedWithOneFollower(stage);
      recovery.registryIsLocked = true;
      stage.powerOff('n2');
      promotedToSameNumber(stage);
      stage.heal('n3', ['n1', 'n4', 'n5']);
      untilRefused(stage, 'n1');
      // Its worker does not rejoin a server without a cluster state, so an operator copies it.
      stage.powerOff('n3');
      takeDataOf(stage.server('n3'), stage.server('n1'));
      recovery.registryIsLocked = false;
      stage.boot('n3');
    },
    without: withoutComparison,
  },
  {
    name: 'I71 a standby boots, and its source has been copied from another history meanwhile',
    why: 'no worker runs there that could re-point it first',
    setting: fiveNodes,
    script(stage) {
      promotedWithOneFollower(stage);
      stage.powerOff('n2', 'n3');
      promotedToSameNumber(stage);
      stage.heal('n2', ['n1', 'n4', 'n5']);
      stage.boot('n2');
      stage.until('n2 streams from n1', () => stage.server('n2').recovery.receiver?.host === 'n1');
      stage.host('n3').powerOn();
      stage.server('n3').start();
      untilRefused(stage, 'n2');
    },
    without: withoutComparison,
  },
];
