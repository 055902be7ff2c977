/**
 * Steps that give a standby WAL beyond the fork of the next timeline, and that model what its master sees of
 * it.
 */
import { targetOf } from '../../model/configuration.js';
import { Connection } from '../../model/network.js';
import { WalSender } from '../../model/replication.js';
import { releaseBy } from '../../model/sync-replication.js';
import { endOfTimeline } from '../../model/wal.js';
import type { Stage } from '../stage.js';
import { stallDisk } from './streams.js';

/**
 * A standby with WAL beyond the new master's fork requests the old timeline from the start of the segment. It
 * gets that timeline up to the fork, and asks again after wal_retrieve_retry_interval. Each time it briefly
 * shows as streaming, with its own end as the flush position (PostgreSQL: XLogSendPhysical and WalSndLoop in
 * walsender.c, XLogWalRcvSendReply in walreceiver.c). For the first `silentMs` it has sent no reply.
 */
export function asksForOldTimeline(stage: Stage, name: string, master: string, silentMs = 0): void {
  const { world, network } = stage.cluster;
  const [standby, server] = [stage.server(name), stage.server(master)];
  const again = () => {
    const { primaryConninfo, shortRetry } = standby.configuration;
    world.after(shortRetry ? 12 : 5000, again);
    if (standby.life !== 'up' || server.life !== 'up' || targetOf(primaryConninfo).host !== master) return;
    if (!network.connected(standby.machine, server.machine)) return;
    const fork = endOfTimeline(server.branch, server.end, standby.branch.tli);
    if (standby.branch.tli >= server.branch.tli || fork === null || fork >= standby.end) return;
    const connection = new Connection(network, standby.machine, server.machine);
    const sender = new WalSender(server, { message: () => undefined } as never, connection, name);
    sender.state = 'streaming';
    sender.sent = fork;
    sender.kick = () => undefined;
    server.senders.push(sender);
    server.after(silentMs, () => {
      sender.flushed = standby.end;
      releaseBy(server, sender);
      world.after(1, () => sender.end());
    });
  };
  again();
}

/** n1 dies with unacknowledged WAL that no other node has. */
function withTail(stage: Stage): void {
  stage.run(1000);
  stage.cut('n1', ['n2', 'n3', 'n4', 'n5']);
  for (let i = 0; i < 300; i++) stage.write('n1');
  stage.run(50);
  stage.powerOff('n1');
}

/**
 * n2 is promoted, and is cut off with n4 before its epoch is established. n3 receives more of the old
 * timeline from n1, which is then lost again.
 */
export function strayMember(stage: Stage): void {
  withTail(stage);
  stage.at('n2', 'promoting', () => stage.cut(['n2', 'n4'], ['n3', 'n5']));
  stage.untilDecision('n2', 'promoted');
  stage.run(15_000);
  stage.heal('n1', ['n3', 'n5']);
  const release = stallDisk(stage.server('n5'));
  const tail = stage.server('n1').end;
  stage.boot('n1');
  stage.until('n3 has the tail', () => stage.server('n3').end >= tail);
  stage.powerOff('n1');
  asksForOldTimeline(stage, 'n3', 'n2');
  stage.resetStream('n5');
  release();
  stage.run(1000);
}

/**
 * n1 comes back with more of its timeline just as its successor n2 dies. The next master is then lost with
 * commits that no standby has.
 */
export function backWithTail(stage: Stage, silentMs = 0): void {
  for (const { server } of stage.cluster.hosts) server.seemsToStream = true;
  withTail(stage);
  stage.untilMaster('n2');
  stage.writeThrough('n2');
  stage.run(5000);
  // Both have just seen n2, so n1 is old enough to vote before T is over.
  for (const name of ['n3', 'n4']) stage.host(name).hint();
  stage.run(20);
  stage.powerOff('n2');
  asksForOldTimeline(stage, 'n1', 'n3', silentMs);
  stage.heal('n1');
  stage.boot('n1');
  const master = stage.untilAnyMaster(['n3', 'n4']);
  for (const name of ['n3', 'n4', 'n5']) if (name !== master) stage.stallStream(name);
  for (let i = 0; i < 40; i++) {
    stage.write(master);
    stage.run(20);
  }
  stage.powerOff(master);
  stage.run(60_000);
}
