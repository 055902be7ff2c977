/** Sync off: a master that a candidate has not seen for long may still have renewed its lease (I21). */

import { one, type Scenario } from '../scenario.js';
import { acceptsNoSessions, expectDead, resetVotes, seemsDead } from '../steps/cluster.js';
import {
  noNotice,
  noticeUnheeded,
  noWait,
  rivalsUnawaited,
  silenceProves,
} from '../steps/removed-lease-waits.js';
import { stopsStreaming } from '../steps/streams.js';

export const unseenRenewals: readonly Scenario[] = [
  {
    name: 'I21 an isolated standby comes back just after the master was cut off from the other standby',
    why: 'it has not seen the master for long, but the master held the other vote until now',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.writeAll();
      stage.isolate('n2');
      stage.run(25_000);
      stage.cut('n1', 'n3');
      resetVotes(stage, 'n1', ['n3']);
      stage.heal('n2', 'n3');
      expectDead(stage, 'n1', 'promoting');
      stage.untilAnyMaster(['n2', 'n3']);
      stage.run(2000);
    },
    without: silenceProves,
  },
  {
    name: 'I21 a standby whose worker started while it was cut off comes back just after the elected node is cut off',
    why: "it never saw the elected node's worker on any voter, but that worker held the votes until now",
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    script(stage) {
      const others = ['n4', 'n5'];
      stage.isolate('n3');
      stage.host('n3').killWorker();
      stage.run(1000);
      stage.host('n3').startWorker();
      stage.run(60_000);
      stage.at('n2', 'promoting', () => {
        stage.isolate('n2');
        resetVotes(stage, 'n2', others);
        stage.heal('n3', others);
      });
      stage.powerOff('n1');
      stage.writeAll();
      stage.untilDecision('n2', 'promoted');
      expectDead(stage, 'n2', 'promoting');
      stage.run(20_000);
    },
    without: rivalsUnawaited,
  },
  {
    name: 'I21 a standby suspects a master that it cannot reach, and the node that is elected meanwhile is cut off',
    why: 'its last poll of that node showed a standby, and the silence was that of the previous master',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n4', 'n5'] },
    script(stage) {
      stopsStreaming(stage, 'n3');
      acceptsNoSessions(stage, 'n1', ['n2', 'n4', 'n5']);
      stage.untilDecision('n3', 'master-suspected');
      stage.server('n1').crash('killed');
      stage.until('n3 knows that n2 is master', () => stage.row('n3').master === 'n2');
      stage.isolate('n2');
      resetVotes(stage, 'n2', ['n3', 'n4', 'n5']);
      stage.neverMaster(['n3'], 12_000);
      stage.untilMaster('n3', 8000);
    },
    without: {
      rule: 'a suspicion ends with the epoch of the suspected master',
      replacements: one('core/detection/suspicion.js', 'if (role.suspicion?.epoch !== epoch)', 'if (false)'),
      shows: /one of n3 becomes master/,
    },
  },
  {
    name: "I21 T is one keepalive_time, and the master's votes are reset between two polls of the voters",
    why: 'the master renewed after the previous poll, and no node has seen that',
    setting: {
      nodes: 3,
      names: '',
      settings: { keepaliveTimeMs: 5000, keepaliveCount: 1, leaseTtlMs: 3333 },
    },
    script(stage) {
      stage.writeAll();
      stage.run(5100);
      stage.cut('n1', ['n2', 'n3']);
      resetVotes(stage, 'n1', ['n2', 'n3']);
      expectDead(stage, 'n1', 'promoting');
      stage.untilAnyMaster(['n2', 'n3']);
      stage.run(2000);
    },
    without: {
      ...silenceProves,
      // The faster polls alone would be enough.
      replacements: [
        ...silenceProves.replacements,
        ...one('core/links/links.js', 'Math.min(leaseTtlMs * 0.4, ', 'Math.max(0 * leaseTtlMs, '),
      ],
    },
  },
  {
    name: 'I21 replay on the only candidate takes longer than a round of its election',
    why: 'no other worker could renew on the voters whose votes it held all the time',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      const server = stage.server('n2');
      server.replayDelayMs = 28_000;
      stage.write('n1');
      stage.run(100);
      server.replayDelayMs = 0;
      stage.powerOff('n1');
      stage.untilMaster('n2', 34_000);
    },
  },
  {
    name: 'I21 the worker of a silent master renews late, and its vote is reset before the next poll',
    why: 'the previous poll came before the renewal, so the session may seem to have timed out',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      stage.cut('n1', 'n2');
      const session = [...stage.server('n3').sessions].find(({ owner }) => owner === 'n1');
      stage.until('n1 renews its vote on n3', () => (session?.idleSince ?? 0) > stage.now - 1.5);
      stage.run(20);
      stage.host('n1').stallWorker();
      stage.run(8500);
      stage.host('n1').resumeWorker();
      stage.run(50);
      stage.cut('n1', 'n3');
      resetVotes(stage, 'n1', ['n3']);
      stage.writeAll();
      expectDead(stage, 'n1', 'promoting');
      stage.untilAnyMaster(['n2', 'n3']);
      stage.run(2000);
    },
    without: noticeUnheeded,
  },
  {
    name: 'I21 a master falls silent for good, and its sessions time out',
    why: 'the notices must have expired by the time T is over',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      stage.run(3000);
      stage.isolate('n1');
      stage.untilMaster('n2', 17_000);
    },
    without: {
      rule: 'notice is given while T is still running',
      replacements: noNotice,
      shows: /n2 is master/,
    },
  },
  {
    name: 'I21 an elected node is unreachable for one standby, and seems dead to all others as soon as they have its epoch',
    why: 'its worker was seen on the voters only under the previous master, so the new master would seem to have been silent for T',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    script(stage) {
      stage.writeAll();
      stage.cut('n2', 'n3');
      stage.run(25_000);
      let isStruck = false;
      const strike = (name: string, other: string) => {
        if (isStruck) return;
        isStruck = true;
        stage.cluster.world.after(1, () => {
          seemsDead(stage, name, ['n1', other, 'n4', 'n5']);
          expectDead(stage, name, 'promoting');
        });
      };
      stage.at('n2', 'epoch-established', () => strike('n2', 'n3'));
      stage.at('n3', 'epoch-established', () => strike('n3', 'n2'));
      stage.powerOff('n1');
      stage.run(45_000);
    },
    without: { ...silenceProves, replacements: noWait },
  },
  {
    name: 'I21 a second candidate stands for the epoch of a failed election, and then seems dead',
    why: 'the first candidate would take that ballot for its own old one, and not wait for the lease',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'], settings: { fencingCommand: true } },
    script(stage) {
      const commandWorks = (works: boolean) => {
        for (const host of stage.cluster.hosts) host.hookWorks = works;
      };
      stage.run(1000);
      commandWorks(false);
      stage.powerOff('n1', 'n3');
      const failures = () => stage.decisions('fencing-command-failed', 'n2').length;
      stage.until('n2 has fought twice', () => failures() >= 2, 200_000);
      stage.powerOff('n4', 'n5');
      stage.boot('n1', 'n3');
      stage.untilMaster('n1');
      commandWorks(true);
      stage.run(5000);
      stage.boot('n4', 'n5');
      stage.run(90_000);
      stage.cut('n2', 'n3');
      stage.run(25_000);
      stage.writeAll();
      stage.at('n3', 'promoting', () =>
        stage.cluster.world.after(8, () => seemsDead(stage, 'n3', ['n1', 'n2', 'n4', 'n5'])),
      );
      stage.powerOff('n1');
      stage.cluster.watchClosely(60_000);
      stage.run(45_000);
    },
    without: {
      rule: 'a ballot that has disappeared from a voter is no candidate’s own any more',
      replacements: [
        ...one('core/links/links.js', 'observation.ballot !== link.foughtFor', 'false'),
        // The voters are down for a while, which would hide the mistake.
        ...one('core/links/links.js', '|| isAfterGap', ''),
      ],
      shows: /^S[13]: /,
    },
  },
];
