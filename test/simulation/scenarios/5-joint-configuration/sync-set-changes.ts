/**
 * Changes of the synchronous set: commits acknowledged before the change (A1), and what the server really
 * enforces (A2).
 */

import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { comesBack, degrade, writeOften } from '../steps/cluster.js';
import { stallDisk } from '../steps/streams.js';

const registryFirst: Without = {
  rule: 'a change that strengthens goes under the commit hold: the new set has flushed everything before the registry says so',
  replacements: one(
    'core/replication/sync-plan.js',
    "return { path: 'under-hold', target: desired };",
    "return { path: 'registry-first', target: desired };",
  ),
  shows: /^S4: commit \d+ on n1 is on 0 of/,
};

const noRest = one('core/roles/standby.js', 'restUnderHold(k, turn, role, observation);', '');

/**
 * Waits until the master starts a sync change and abandons it. Meanwhile it acknowledges nothing by the new
 * standby names.
 */
function untilAbandoned(stage: Stage): void {
  stage.untilDecision('n1', 'sync-change');
  stage.untilDecision('n1', 'sync-change-abandoned');
}

export const syncSetChanges: readonly Scenario[] = [
  {
    name: 'A1 a member that alone has a commit is removed from the standby names',
    why: 'the new set is promised only the commits acknowledged after the change',
    setting: { nodes: 3, witnesses: 2, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      stage.stallStream('n2');
      stage.expectOn(stage.writeThrough('n1'), ['n1', 'n3']);
      stage.configureStandbyNames('ANY 1 (n2)');
      untilAbandoned(stage);
      stage.expect('R is as before', stage.row('n1').syncMembers.join() === 'n2,n3');
      stage.powerOff('n1', 'n3');
      stage.untilBlockedOn('n2', 'n3');
      stage.neverMaster(['n2'], 30_000);
    },
    without: registryFirst,
  },
  {
    name: 'A1 k is raised while a commit is on one member only',
    why: 'one re-pointed member would then be enough, although the commit never had two confirmations',
    setting: { nodes: 3, witnesses: 2, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      stage.stallStream('n3');
      stage.expectOn(stage.writeThrough('n1'), ['n1', 'n2']);
      stage.configureStandbyNames('ANY 2 (n2, n3)');
      untilAbandoned(stage);
      stage.expect('k is as before', stage.row('n1').syncNeeded === 1);
      stage.powerOff('n1', 'n2');
      stage.untilBlockedOn('n3', 'n2');
      stage.neverMaster(['n3'], 30_000);
    },
    without: { ...registryFirst, shows: /^S4: commit \d+ on n1 is on 1 of/ },
  },
  {
    name: 'A1 degraded mode ends while the returning standby lacks the commits acknowledged meanwhile',
    why: 'leaving degraded adds members and raises k at once',
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      degrade(stage);
      const commit = stage.writeThrough('n1');
      stage.run(100);
      stage.expectOn(commit, ['n1', 'n4', 'n5']);
      comesBack(stage, 'n3');
      // From here on, the disk of n3 hangs.
      stage.stallStream('n3');
      stage.writeThrough('n1');
      untilAbandoned(stage);
      stage.expect('still degraded', stage.row('n1').syncNeeded === 0);
      stage.powerOff('n1');
      stage.untilBlockedOn('n3', 'n1, n2');
      stage.neverMaster(['n3', 'n4', 'n5'], 30_000);
    },
    without: registryFirst,
  },
  {
    name: 'A1 the new epoch names a lagging member, whose worker reads that before its server receives it',
    why: 'a cluster state read on a server that has since died is on no majority, and promises commits that no node has',
    setting: { nodes: 5, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      const late = ['n3', 'n4', 'n5'];
      const ends = late.map((name) => stallDisk(stage.server(name)));
      stage.expectOn(stage.writeThrough('n1'), ['n1', 'n2']);
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoted');
      stage.run(500);
      stage.powerOff('n2');
      for (const name of late) stage.server(name).crash('kill -9');
      for (const end of ends) end();
      stage.neverMaster(late, 30_000);
      stage.untilBlockedOn('n3', 'n2');
    },
    without: {
      rule: 'an election is judged by the cluster states in its own WAL and on the witnesses it holds',
      replacements: one(
        'core/election/repoint.js',
        'const registry = clusterStateInForce(k, observation.registry);',
        'const registry = k.registry;',
      ),
      shows: /^S2: |becomes master/,
    },
  },
  {
    name: 'A2 the checkpointer is in long fsyncs when a standby is promoted',
    why: 'only the checkpointer switches waiting on; names set just before pg_promote come too late',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)', onlyOnMaster: true },
    script(stage) {
      stage.server('n2').checkpointerBusyUntil = stage.now + 60_000;
      stage.server('n1').crash('kill -9');
      let slipped = false;
      stage.at('n2', 'promoted', () => {
        // n3 can confirm nothing, so the epoch cannot reach a majority.
        stage.cut('n2', 'n3');
        const commit = stage.write('n2');
        slipped = commit.acknowledged;
      });
      stage.untilDecision('n2', 'promoted');
      stage.expect('the first commit of the new master waits', !slipped);
      stage.run(1000);
      stage.heal('n2', 'n3');
    },
    without: {
      rule: 'every standby rests under the commit hold',
      replacements: [
        { file: 'core/roles/reconcile-standbys.js', find: "isHeld ? holdNames : ''", replace: "''" },
        // Otherwise the standby's own worker would set the hold.
        ...noRest,
      ],
      shows: /^S4: n2 acknowledged without waiting/,
    },
  },
  {
    name: 'I19 sync is switched on while the master’s worker cannot reach a standby that streams',
    why: 'nobody else would put it under the commit hold before it is promoted, and then its checkpointer may be late',
    setting: { nodes: 3, names: '', neverMaster: ['n3'] },
    script(stage) {
      const { server } = stage.host('n2');
      const { accept } = server;
      server.accept = (...call) => {
        if (call[1] === 'worker' && call[0].ends[0].name === 'n1') call[3]('refused');
        else accept.apply(server, call);
      };
      stage.endSessionOn('n2', 'n1');
      stage.server('n1').alterSystem({ userNames: 'ANY 1 (n1, n2)' });
      stage.server('n1').reload();
      stage.host('n1').hint();
      stage.untilDecision('n1', 'sync-changed');
      stage.run(10_000);
      server.accept = accept;
      stage.powerOff('n1');
      stage.at('n2', 'votes-held', () => {
        server.checkpointerBusyUntil = stage.now + 15_000;
      });
      let slipped = false;
      stage.at('n2', 'promoted', () => {
        stage.cut('n2', 'n3');
        slipped = stage.write('n2').acknowledged;
      });
      stage.untilDecision('n2', 'promoted');
      stage.expect('the first commit of the new master waits', !slipped);
      stage.run(1000);
      stage.heal('n2', 'n3');
    },
    without: {
      rule: 'a standby sets its own commit hold when its cluster state has sync configured',
      replacements: noRest,
      shows: /^S4: n2 acknowledged without waiting/,
    },
  },
  {
    name: 'I19 a degraded master dies with its worker, and the next worker finds its server dead',
    why: 'its standby names are empty, and that worker does not know that sync is configured when it fences the server',
    setting: { nodes: 2, witnesses: 1, names: 'ANY 1 (n1, n2)' },
    script(stage) {
      stage.powerOff('n2');
      stage.untilDecision('n1', 'went-async');
      stage.run(1000);
      stage.powerOff('n1');
      const { host, server } = { host: stage.host('n1'), server: stage.server('n1') };
      host.powerOn();
      // The checkpointer is busy from its first checkpoint on.
      server.checkpointerBusyUntil = stage.now + 120_000;
      host.startWorker();
      stage.until('its server is up again', () => server.life === 'up');
      stage.boot('n2');
      let slipped = false;
      stage.at('n1', 'promoted', () => {
        // No standby can confirm anything, so the epoch cannot reach a majority.
        stage.isolate('n1');
        slipped = stage.write('n1').acknowledged;
      });
      stage.untilDecision('n1', 'promoted');
      stage.expect('the first commit of the new epoch waits', !slipped);
      stage.run(1000);
      stage.heal('n1');
    },
    without: {
      rule: 'a server that is fenced by a worker that knows no registry is put under the commit hold',
      replacements: one(
        'core/own-server/own-server.js',
        'k.registry === null || k.registry.syncWished > 0',
        'k.registry?.syncWished > 0',
      ),
      shows: /^S4: n1 acknowledged without waiting|the first commit of the new epoch waits/,
    },
  },
  {
    name: 'A2 the checkpointer is in long fsyncs when degraded mode ends',
    why: 'SHOW has the new names at once, and commits do not wait',
    setting: { nodes: 5, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      degrade(stage);
      stage.server('n1').checkpointerBusyUntil = stage.now + 20_000;
      comesBack(stage, 'n3');
      stage.untilDecision('n1', 'sync-change');
      writeOften(stage, 'n1', 4000);
      stage.expectDecided('sync-change-abandoned', 'n1');
      stage.expect('still degraded', stage.row('n1').syncNeeded === 0);
      stage.untilDecision('n1', 'back-to-sync');
    },
    without: {
      rule: 'the hold is proven by a commit that is seen waiting',
      replacements: one('core/replication/sync-change.js', 'if (answer.proven) {', 'if (true) {'),
      shows: /^S4: n1 acknowledged without waiting/,
    },
  },
  {
    name: 'A2 a walsender that has not reloaded releases a commit by the old k',
    why: 'each walsender has its own copy of k, and ANY shows priority 1 for every k',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)' },
    script(stage) {
      const sender = stage.server('n1').senders.find(({ name }) => name === 'n2');
      if (sender === undefined) throw new Error('n2 does not stream');
      const reload = sender.reload.bind(sender);
      sender.reload = () => stage.cluster.world.after(1500, reload);
      stage.configureStandbyNames('ANY 2 (n2, n3)');
      stage.untilDecision('n1', 'sync-change');
      stage.run(300);
      stage.stallStream('n3');
      writeOften(stage, 'n1', 1000);
      stage.expectNotDecided('sync-changed');
      stage.run(500);
      stage.letStreamGo('n3');
      stage.untilDecision('n1', 'sync-changed');
      stage.expect('two are asked for', stage.row('n1').syncNeeded === 2);
    },
    without: {
      rule: 'the commit hold is proven only when no walsender counts any more',
      replacements: one('core/replication/sync-change.js', 'if (answer.proven) {', 'if (true) {'),
      shows: /^S4: /,
    },
  },
  {
    name: 'the change to the first synchronous set is abandoned, and sync is switched off again',
    why: 'the commit hold would stay for ever, because no standby names are compared while sync is not managed',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.stallStream('n2');
      stage.configureStandbyNames('ANY 2 (n2, n3)');
      untilAbandoned(stage);
      stage.configureStandbyNames('');
      stage.run(1000);
      stage.writeThrough('n1');
    },
    without: {
      rule: 'the hold of an abandoned change is taken back also where nothing was managed before',
      replacements: one(
        'core/replication/master-sync.js',
        '!managed && observation.names === holdNames',
        'false',
      ),
      shows: /n1 acknowledges a write/,
    },
  },
  {
    name: 'I8 a standby is promoted while a reset of the commit hold is in its files but was never reloaded',
    why: 'the hold still shows, and the reload of the promotion itself would lift it',
    setting: { nodes: 3, names: 'ANY 1 (n2, n3)', onlyOnMaster: true },
    script(stage) {
      stage.run(5000);
      stage.server('n2').alterSystem({ autoNames: null });
      stage.at('n2', 'promoted', () => stage.isolate('n2'));
      stage.powerOff('n1');
      stage.untilDecision('n2', 'promoted');
      stage.writeAll();
      stage.run(100);
      stage.powerOff('n2');
      stage.boot('n1');
      stage.untilAnyMaster(['n1', 'n3']);
      stage.run(1000);
    },
    without: {
      rule: 'a promotion writes the commit hold even if it already shows',
      replacements: one('core/election/promotion.js', 'willSync(k, e) ? holdNames : null', 'null'),
      shows: /^S[124]: /,
    },
  },
];
