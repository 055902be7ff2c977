/** With sync off a master that was not seen for long may have been at work all the same: who cannot look sees nothing (I21). */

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
    name: 'I21 a standby that was cut off from all is back just after the master was cut off from the other',
    why: 'it has not seen the master for long, and that one had the vote of the other until now',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
    name: 'I21 a standby that was started while it was cut off is back just after who was elected is cut off',
    why: 'it never saw the worker of that one on any voter, and that one had the votes until now',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    play(stage) {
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
    name: 'I21 a standby suspects a master that it cannot reach, and who is elected meanwhile is cut off',
    why: 'it has looked at that one since, and saw a standby; the silence was of the master before',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3, n4, n5)', neverMaster: ['n4', 'n5'] },
    play(stage) {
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
      rule: 'a suspicion ends with the epoch of the master that it is of',
      replacements: one('core/detection/suspicion.js', 'if (role.suspicion?.epoch !== epoch)', 'if (false)'),
      shows: /one of n3 becomes master/,
    },
  },
  {
    name: 'I21 T is one keepalive_time, and the votes of the master are reset between two looks at the voters',
    why: 'its worker said something after the look before, and nobody has seen that',
    setting: {
      nodes: 3,
      names: '',
      settings: { keepaliveTimeMs: 5000, keepaliveCount: 1, leaseTtlMs: 3333 },
    },
    play(stage) {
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
      // Looks at that pace would do.
      replacements: [
        ...silenceProves.replacements,
        ...one('core/links/links.js', 'Math.min(leaseTtlMs * 0.4, ', 'Math.max(0 * leaseTtlMs, '),
      ],
    },
  },
  {
    name: 'I21 the replay of the only candidate takes longer than a round of its election',
    why: 'nobody but this worker could say anything on the voters whose votes it held all the while',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    play(stage) {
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
    name: 'I21 the worker of a silent master says something late, and its vote is reset before the next look',
    why: 'the look before was older than that, and the session may pass for one that ended by its silence',
    setting: { nodes: 3, names: '' },
    play(stage) {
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
    name: 'I21 a master falls silent for good, and its sessions end by their silence',
    why: 'the notices to it have run out by the time that T has',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    play(stage) {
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
    name: 'I21 who was elected cannot be reached from here, and seems dead to all others as soon as they have its row',
    why: 'its worker was seen on the voters while another one was master: by the new row nobody would have seen this master for T',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'] },
    play(stage) {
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
    name: 'I21 an epoch that was fought for in vain is fought for again, by another one that seems dead then',
    why: 'its ballot would pass for the own one of long ago, and nobody wait for its lease',
    setting: { nodes: 5, names: '', neverMaster: ['n4', 'n5'], settings: { fencingCommand: true } },
    play(stage) {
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
      rule: 'a ballot that is gone from a voter is nobody’s own any more',
      replacements: [
        ...one('core/links/links.js', 'observation.ballot !== link.foughtFor', 'false'),
        // Its voters are down for a while, which would hide the mistake.
        ...one('core/links/links.js', '|| isAfterGap', ''),
      ],
      shows: /^S[13]: /,
    },
  },
];
