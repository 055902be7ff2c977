/** Another server confirms commits in the name of a standby (I33). */

import { Connection } from '../../model/network.js';
import { type WalReceiver, WalSender } from '../../model/replication.js';
import { one, type Scenario } from '../scenario.js';
import type { Stage } from '../stage.js';
import { writeOften } from '../steps/cluster.js';

/** The copy confirms whatever `from` sends. It is slower than the standbys, which keeps the gap before its discovery harmless. */
export function copyStreamsAs(stage: Stage, name: string, host = name, from = 'n1'): void {
  const master = stage.server(from);
  const connection = new Connection(master.around.network, stage.server(host).machine, master.machine);
  const receiver = {
    message: (_: unknown, lsn: number) => master.after(200, () => sender.confirm(lsn)),
  } as unknown as WalReceiver;
  const sender: WalSender = new WalSender(master, receiver, connection, name);
  master.senders.push(sender);
  sender.kick();
}

/** Both standbys stop flushing, and the master is lost after some more commits. */
function onlyCopyConfirms(stage: Stage): void {
  for (const name of ['n2', 'n3']) stage.stallStream(name);
  writeOften(stage, 'n1', 1000);
  stage.powerOff('n1');
  for (const name of ['n2', 'n3']) stage.resetStream(name);
  stage.untilAnyMaster(['n2', 'n3']);
}

export const copiedStandbys: readonly Scenario[] = [
  {
    name: 'I33 a copy streams beside the standby whose name it has',
    why: 'both have all WAL, so only their number shows the copy before it alone confirms a commit',
    setting: { nodes: 3, names: 'ANY 1 (n1, n2, n3)' },
    script(stage) {
      stage.run(20_000);
      copyStreamsAs(stage, 'n3');
      writeOften(stage, 'n1', 10_000);
      onlyCopyConfirms(stage);
    },
    without: {
      rule: 'a name under which two servers confirm WAL does not count',
      replacements: one('core/replication/foreign-senders.js', '.some(confirmsBeside)', '.some(() => false)'),
      shows: /S2|S4/,
    },
  },
];
