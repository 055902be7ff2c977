/** A firewall forgets established connections and drops their packets, while new connections work (I35). */

import { slotNameOf } from '../../../../src/core/formats/slot-names.js';
import type { CoreSettings } from '../../../../src/core/model/types.js';
import { failoverTimeMs } from '../../../../src/core/model/types.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';

const names = 'ANY 1 (n1, n2, n3)';
const standbys = ['n2', 'n3'];
const settingsOfInit: Partial<CoreSettings> = { keepaliveTimeMs: 1000, keepaliveCount: 5, leaseTtlMs: 3333 };
const rule = 'core/replication/stalled-receiver.js';

/** `sides`: whose packets are dropped. 0 is the standby, and 1 the master. */
function forgetStreams(stage: Stage, sides: readonly (0 | 1)[] = [0, 1]): void {
  stage.run(20_000);
  stage.writeThrough('n1');
  stage.run(1000);
  for (const name of standbys)
    Object.assign(stage.server(name).recovery, { slotName: slotNameOf(name), retryIntervalMs: 500 });
  for (const sender of stage.server('n1').senders) {
    sender.slot = slotNameOf(sender.name);
    for (const side of sides) sender.connection.isDropped[side] = true;
  }
}

function forgetSessions(stage: Stage): void {
  for (const { server } of stage.cluster.hosts)
    for (const { connection } of server.sessions)
      if (connection.ends[0] !== connection.ends[1]) connection.isDropped.fill(true);
}

function commitsWithinTwoT(stage: Stage): void {
  const commit = stage.write('n1');
  stage.run(2 * failoverTimeMs(stage.host('n1').settings));
  stage.expect('the commit is acknowledged within 2 T', commit.acknowledged);
}

export const deadStreams: readonly Scenario[] = [
  {
    name: 'I35 both streams are forgotten while the master is idle',
    why: 'both ends wait for a minute, and the senders hold the slots',
    setting: { nodes: 3, names, settings: settingsOfInit },
    script(stage) {
      forgetStreams(stage);
      stage.run(11_000);
      stage.expectNotDecided('stream-stalled');
      commitsWithinTwoT(stage);
    },
    without: {
      rule: 'a WAL receiver that waits in vain for T is ended',
      replacements: one(rule, "turn.effects.push({ kind: 'end-wal-receiver' });", ''),
      shows: /within 2 T/,
    },
  },
  {
    name: 'I35 the confirmations of both standbys are dropped',
    why: 'the standbys have all WAL, so only the master shows that it is outstanding',
    setting: { nodes: 3, names },
    script(stage) {
      forgetStreams(stage, [0]);
      commitsWithinTwoT(stage);
    },
    without: {
      rule: 'a sender that holds the slot of a node without a WAL receiver is ended',
      replacements: one('core/replication/foreign-senders.js', 'keepsNodeOut(k, sender, link))', 'false)'),
      shows: /within 2 T/,
    },
  },
  {
    name: "I35 the workers' sessions are forgotten together with the streams",
    why: 'the master loses its lease, and ends no sender during its claim',
    setting: { nodes: 3, names, settings: settingsOfInit },
    script(stage) {
      forgetStreams(stage);
      forgetSessions(stage);
      commitsWithinTwoT(stage);
    },
  },
  {
    name: 'I35 all connections are forgotten while one standby is down',
    why: 'the claim needs a new epoch, and the re-pointed standby finds its slot in use',
    setting: { nodes: 3, names, settings: settingsOfInit },
    script(stage) {
      stage.powerOff('n3');
      forgetStreams(stage);
      forgetSessions(stage);
      commitsWithinTwoT(stage);
    },
    without: {
      rule: 'in a claim, a standby whose slot is held streams without it',
      replacements: one('core/election/held-slots.js', 'if (!isKeptOut)', 'if (true)'),
      shows: /within 2 T/,
    },
  },
];
