/** A master that serves nobody is replaced, and its successor's election ends. */
import { one, type Scenario } from '../scenario.js';
import { failoverMs, graceMs, installed, isKilled } from '../steps/permits.js';

const standbys = ['n2', 'n3'];

export const uselessMasters: readonly Scenario[] = [
  ...[{ nodes: 3 }, { nodes: 5 }, { nodes: 2, witnesses: 1 }].map(
    (size): Scenario => ({
      name: `I37 only its streams reach the master of ${size.nodes} nodes`,
      why: 'the standbys keep confirming, so its permit lasts',
      setting: installed(size),
      script(stage) {
        const others = stage.cluster.hosts.slice(1).map(({ name }) => name);
        stage.writeAll();
        stage.cluster.network.streamsOnly.add(stage.host('n1'));
        stage.run(2.5 * failoverMs);
        stage.expect(
          'another node is master',
          others.some((name) => stage.isMaster(name)),
        );
        stage.run(failoverMs);
        stage.expect('n1 is ended', !stage.server('n1').writable);
      },
    }),
  ),
  {
    name: 'L4 only its streams reach a master with sync off',
    why: 'once it is fenced, the standbys still get its keepalive messages',
    setting: { nodes: 3, names: '', settings: { keepaliveTimeMs: 20_000, leaseTtlMs: 40_000 } },
    script(stage) {
      stage.cluster.network.streamsOnly.add(stage.host('n1'));
      stage.run(240_000);
      stage.expect(
        'a standby is master',
        standbys.some((name) => stage.isMaster(name)),
      );
    },
  },
  {
    name: 'I37 the permit is spent, and neither worker nor guard runs',
    why: 'the standbys elect nobody while the server answers',
    setting: installed(),
    script(stage) {
      stage.host('n1').killWorker();
      stage.host('n1').guard.die();
      isKilled(stage, graceMs + failoverMs + 1500, graceMs);
      stage.untilAnyMaster(standbys, failoverMs);
    },
  },
  {
    name: 'L4 each name lookup takes 5 s, and the master loses power',
    why: 'every round restarts the WAL receiver',
    setting: installed(),
    script(stage) {
      for (const name of standbys) stage.server(name).lookupMs = 5000;
      stage.powerOff('n1');
      stage.run(failoverMs + 20_000);
      stage.expect(
        'a standby is master',
        standbys.some((name) => stage.isMaster(name)),
      );
    },
    without: {
      rule: 'an election waits for a receiver that it needs',
      replacements: one('core/election/slow-receivers.js', 'e.connectingAt = k.now', 'e.connectingAt = 0'),
      shows: /a standby is master/,
    },
  },
  ...Object.entries({
    'with the gate': installed(),
    'with sync off and no gate': { nodes: 3, names: '' },
  }).map(
    ([title, setting]): Scenario => ({
      name: `L4 the master crashes when no transaction id is left, ${title}`,
      why: 'no node can write an epoch, and only a writable server can be vacuumed',
      setting,
      script(stage) {
        const servers = stage.cluster.hosts.map(({ server }) => server);
        for (const server of servers) server.lacksTransactionIds = true;
        stage.server('n1').crash('fault');
        stage.until('a winner lacks ids', () => stage.decisions('no-transaction-ids').length > 0);
        const winner = servers.find(({ writable }) => writable)?.name ?? '';
        stage.run(failoverMs);
        const commit = stage.write(winner);
        stage.run(2 * graceMs);
        stage.expect('no commit is acknowledged', !commit.acknowledged);
        stage.expect('its guard is armed', stage.host(winner).guard.armed);
        for (const server of servers) server.lacksTransactionIds = false;
        stage.run(failoverMs);
        stage.expect(
          'the only promoted server is master',
          stage.isMaster(winner) && stage.decisions('promoted').length === 1,
        );
      },
    }),
  ),
];
