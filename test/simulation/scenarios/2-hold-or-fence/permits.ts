/** I37: what a permit must not allow, and when it ends. */
import { addWitness } from '../../faults/operators.js';
import { starveHost } from '../../faults/process-faults.js';
import type { GateModel } from '../../model/gate.js';
import { acceptsAnyLoss } from '../4-epochs-move-forward/forced-failovers.js';
import { copyStreamsAs } from '../6-no-lost-commit/copied-standbys.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { alterStandbyNames, askSwitchover, onWrite, removeNode, writeOften } from '../steps/cluster.js';
import { failoverMs, gateOf, graceMs, installed, isKilled } from '../steps/permits.js';

const standbys = ['n2', 'n3'];
/** T, and the time that watcher and guard need to notice. */
const soonMs = failoverMs + 600;
const longHold = installed({ settings: { holdTimeMs: 30_000 } });

function inGate(rule: string, mistake: GateModel['mistake']): Without {
  return {
    rule,
    replacements: [],
    inModel({ hosts }) {
      for (const { server } of hosts) (server.gate as GateModel).mistake = mistake;
    },
    shows: /^S[124]: /,
  };
}

const faults: Readonly<Record<string, (stage: Stage) => void>> = {
  'is cut off': (stage) => stage.isolate('n1'),
  freezes: (stage) => stage.server('n1').freeze(),
  'has a disk that hangs': (stage) => {
    stage.host('n1').stallWorker();
    stage.server('n1').diskMs = 600_000;
  },
};

const changes: Readonly<Record<string, (stage: Stage) => void>> = {
  'the commit hold': (stage) => alterStandbyNames(stage, 'pgkeeper_hold'),
  'empty names': (stage) => alterStandbyNames(stage, ''),
};

export const permits: readonly Scenario[] = [
  {
    name: 'I37 a master with a permit is cut off, and a client commits with synchronous_commit = local',
    why: 'hold_time keeps it running beside its successor, and PostgreSQL lets such a commit wait for nobody',
    setting: longHold,
    script(stage) {
      stage.writeAll();
      stage.isolate('n1');
      stage.writeThrough(stage.untilAnyMaster(standbys));
      stage.expect('n1 still runs', stage.server('n1').writable);
      stage.heal('n1');
      isKilled(stage, failoverMs);
    },
    without: inGate('a commit without the lease needs the confirmation of k standbys', 'unconfirmed'),
  },
  {
    name: 'I37 a master with a permit is cut off together with a copy of a standby',
    why: 'PostgreSQL counts the copy, so the master would commit for ever',
    setting: installed(),
    script(stage) {
      stage.host('n1').killWorker();
      stage.run(failoverMs);
      stage.isolate('n1');
      copyStreamsAs(stage, 'n3', 'n1');
      stage.writeAll();
      isKilled(stage, soonMs);
    },
    without: inGate('a permit counts only verified senders', 'any-sender'),
  },
  {
    name: 'I37 starved hosts elect a master, which is cut off together with a copy of its standby',
    why: 'the first permit rests on the polls of the election, which show the copy beside the standby',
    setting: installed(),
    script(stage) {
      stage.run(20_000);
      const ends = standbys.map((name) => starveHost(stage.cluster, stage.host(name), 450));
      stage.powerOff('n1');
      const isPromoted = (name: string): boolean => stage.server(name).writable;
      stage.until('a standby is promoted', () => standbys.some(isPromoted), 150_000);
      const [next, other] = isPromoted('n2') ? (['n2', 'n3'] as const) : (['n3', 'n2'] as const);
      stage.until(`${other} streams from it`, () => stage.server(next).senders.length > 0);
      copyStreamsAs(stage, other, next, next);
      stage.untilMaster(next);
      stage.run(1200);
      for (const end of ends) end();
      stage.host(next).killWorker();
      stage.run(failoverMs);
      stage.isolate(next);
      stage.writeAll();
      stage.run(soonMs);
      stage.expect('the new master is killed', !stage.server(next).writable);
    },
    without: {
      rule: 'a permit counts neither of two senders with one name',
      replacements: one('core/replication/foreign-senders.js', 'sendersNamed(m, name).length === 1', 'true'),
      shows: /^S[124]: /,
    },
  },
  {
    name: 'I37 five nodes with ANY 1: an operator accepts a loss while one standby stays with the master',
    why: 'that standby would confirm commits beside the successor',
    setting: installed({ nodes: 5, names: 'ANY 1 (*)', gate: true }),
    script(stage) {
      acceptsAnyLoss(stage);
      stage.cut(['n1', 'n2'], ['n3', 'n4', 'n5']);
      stage.writeAll();
      stage.run(3 * failoverMs);
      stage.server('n3').failoverRequest = true;
      stage.untilMaster('n3');
      stage.server('n3').failoverRequest = null;
      stage.run(failoverMs);
    },
    without: {
      rule: 'the master and k standbys must be a majority for a permit',
      replacements: one(
        'core/lease/permit.js',
        '2 * (registry.syncNeeded + 1) > allServers(registry).size',
        'true',
      ),
      shows: /^S1: /,
    },
  },
  {
    name: 'I37 five nodes: a minority stays with the master',
    why: 'fewer than k standbys confirm',
    setting: installed({ nodes: 5 }),
    script(stage) {
      stage.expect('n1 has a permit', gateOf(stage).permit.isValid);
      stage.writeAll();
      stage.cut(['n1', 'n2'], ['n3', 'n4', 'n5']);
      isKilled(stage, soonMs);
    },
  },
  {
    name: 'I37 a master regains its votes after a promotion that no cluster state records',
    why: 'only the ballots show that election',
    setting: { ...longHold, neverMaster: ['n3'] },
    script(stage) {
      stage.isolate('n1');
      stage.at('n2', 'promoting', () => stage.powerOff('n2'));
      stage.untilDecided('n2', 'promoting');
      stage.heal('n1');
      stage.never('n1 opens its gate in the old epoch', 3 * failoverMs, () => {
        const isOld = stage.row('n1').epoch === stage.decisions('lease-kept', 'n1')[0]?.details['epoch'];
        return isOld || (gateOf(stage).hasLease && stage.decisions('outvoted', 'n1').length === 0);
      });
    },
    without: {
      rule: 'a master resumes only if a majority shows no higher ballot',
      replacements: one('core/roles/spared-master.js', 'unchanged.length >= neededVotes(k)', 'true'),
      shows: /in the old epoch/,
    },
  },
  ...Object.entries(faults).flatMap(([title, strike]) =>
    [true, false].map(
      (hasWorker): Scenario => ({
        name: `I37 a master with a permit ${title}, ${hasWorker ? 'with' : 'without'} its worker`,
        why: 'the permit must not delay its replacement',
        setting: installed(),
        script(stage) {
          stage.writeAll();
          if (!hasWorker) stage.host('n1').killWorker();
          stage.run(2 * failoverMs);
          strike(stage);
          isKilled(stage, soonMs);
          stage.server('n1').diskMs = 0;
          stage.untilAnyMaster(standbys, 2 * failoverMs);
        },
      }),
    ),
  ),
  ...Object.entries(changes).map(
    ([title, change]): Scenario => ({
      name: `I37 a master without its worker gets ${title}`,
      why: 'no worker would restore the setting',
      setting: installed(),
      script(stage) {
        stage.host('n1').killWorker();
        writeOften(stage, 'n1', 2 * failoverMs);
        change(stage);
        isKilled(stage, 1000);
      },
    }),
  ),
  {
    name: 'I37 the worker dies within a change of R',
    why: 'the commit hold stays, so only a failover lets commits go on',
    setting: installed(),
    script(stage) {
      onWrite(
        stage,
        'n1',
        ({ syncMembers }) => syncMembers.length === 1,
        () => stage.host('n1').killWorker(),
      );
      stage.configureStandbyNames('ANY 1 (n1, n2)');
      stage.until('the worker is dead', () => stage.host('n1').worker === null);
      isKilled(stage, soonMs);
    },
  },
  {
    name: 'I37 the worker dies as it hands over',
    why: 'the pools may be paused, and only the next master resumes them',
    setting: installed(),
    script(stage) {
      const isMarked = () => stage.row('n1').nodes.some(({ request }) => request?.state === 'handing-over');
      askSwitchover(stage, 'n2');
      stage.until('n1 hands over', isMarked);
      stage.host('n1').killWorker();
      isKilled(stage, soonMs);
    },
  },
  {
    name: 'I37 a fourth voter is added',
    why: 'the master and one standby are no majority of four',
    setting: installed({ witnesses: 1, names: 'ANY 1 (*)' }),
    script(stage) {
      const gate = gateOf(stage);
      removeNode(stage, 'w1');
      stage.until('n1 has a permit', () => gate.permit.isValid);
      stage.run(failoverMs);
      gate.losesOrders = true;
      addWitness(stage.cluster, 0);
      stage.never(
        'a permit with four voters',
        failoverMs,
        () => gate.permit.isValid && stage.row('n1').voters.length === 4,
      );
      gate.losesOrders = false;
    },
    without: {
      rule: 'the permit is withdrawn before a voter is added',
      replacements: one('core/replication/membership.js', ' || awaitsWithdrawal(k)', ''),
      shows: /four voters/,
    },
  },
  ...[false, true].map(
    (needsWorker): Scenario => ({
      name: `I37 the master's worker stays dead, and routing ${needsWorker ? 'needs' : 'outlasts'} it`,
      why: 'nobody would change R, or route to that master',
      setting: installed(),
      script(stage) {
        stage.host('n1').worker?.setRouting(needsWorker);
        stage.run(1000);
        stage.host('n1').killWorker();
        const limitMs = needsWorker ? failoverMs : graceMs;
        isKilled(stage, limitMs + 1500, limitMs - 2000);
        stage.untilAnyMaster(standbys, failoverMs);
      },
    }),
  ),
  {
    name: 'I37 the server has the module of release 0.6.0',
    why: 'nothing would enforce the confirmations',
    setting: installed(),
    script(stage) {
      gateOf(stage).knowsPermits = false;
      stage.run(failoverMs);
      stage.host('n1').killWorker();
      isKilled(stage, soonMs);
    },
  },
  {
    name: 'I37 both standbys stall for longer than hold_time',
    why: 'that looks like a cut',
    setting: installed(),
    script(stage) {
      for (const name of standbys) stage.host(name).pause();
      isKilled(stage, soonMs);
    },
  },
  {
    name: "I37 the master's worker is replaced by one of release 0.6.0",
    why: 'its orders know no permit, so its rules must apply again',
    setting: installed(),
    script(stage) {
      const host = stage.host('n1');
      host.killWorker();
      host.changeSettings({ workerGraceMs: 0 });
      host.startWorker();
      stage.run(failoverMs);
      stage.expect('n1 has no permit', !gateOf(stage).permit.isValid);
      host.killWorker();
      isKilled(stage, soonMs);
    },
  },
];
