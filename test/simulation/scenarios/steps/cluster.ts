/** What befalls the cluster of a play: operators, a postmaster that hangs; and what it must bear meanwhile. */
import { openRequest } from '../../../../src/core/model/plan.js';
import type { Registry, Voter } from '../../../../src/core/model/types.js';
import { Connection } from '../../model/network.js';
import { withOpenRequest } from '../../model/planned-work.js';
import type { Recovery } from '../../model/recovery.js';
import type { Server } from '../../model/server.js';
import type { Stage } from '../stage.js';
import { killWorkerAndGuard } from './guards.js';

/** del_node on the master: the wish, for all of them at once. */
export function removeNodes(stage: Stage, ...names: readonly string[]): void {
  const row = stage.row('n1');
  const nodes = row.nodes.filter(({ name }) => !names.includes(name));
  stage.server('n1').writeRow({ ...row, nodes, version: row.version + 1 });
}

/** As `SELECT pgkeeper.switchover('n2')` on n1. */
export function askSwitchover(stage: Stage, target: string, id = 1): void {
  const { server } = stage.host('n1');
  const { row } = server;
  stage.expect('no request is open', row !== null && openRequest(row) === null);
  if (row === null) return;
  stage.say(`switchover to ${target}`);
  const { epoch } = row;
  server.writeRow(
    withOpenRequest(
      { ...row, version: row.version + 1 },
      { id, kind: 'switchover', target, state: 'asked', epoch },
    ),
  );
  stage.host('n1').hint();
}

/** Once more where it has failed within a second, as its checkpoint may. */
export function insistOnSwitchover(stage: Stage, target: string): void {
  askSwitchover(stage, target);
  stage.run(1000);
  if (stage.decisions('switchover-failed').length > 0) askSwitchover(stage, target, 2);
}

/** What people do to node_info on the master, and its worker is told. */
export function changeNodes(
  stage: Stage,
  change: (nodes: readonly Voter[]) => readonly Voter[],
  master = 'n1',
): void {
  const row = stage.row(master);
  stage.server(master).writeRow({ ...row, nodes: change(row.nodes), version: row.version + 1 });
  stage.host(master).hint();
}

/** del_node, and the worker of the master is told. */
export function removeNode(stage: Stage, name: string, master = 'n1'): void {
  changeNodes(stage, (nodes) => nodes.filter((node) => node.name !== name), master);
}

/** Its server is gone, and does not start: a port that is taken. */
export function crashesForGood(stage: Stage, name: string): void {
  stage.server(name).startFails = true;
  stage.server(name).crash('kill -9');
}

/** That of the master, as systemd does it when it was killed. */
export function restartWorker(stage: Stage): void {
  stage.host('n1').killWorker();
  stage.run(200);
  stage.host('n1').startWorker();
}

/** A host with power, whose server nothing but its worker starts. */
export function workerStartsServer(stage: Stage, name: string): void {
  const host = stage.host(name);
  host.powerOn();
  host.startWorker();
}

/** n1 is lost. n2 is promoted and never writes its row; n3 has something of that timeline, and both see nobody else. */
export function promotedWithOneFollower(stage: Stage): void {
  stage.at('n2', 'promoting', () => {
    stage.cut(['n2', 'n3'], ['n1', 'n4', 'n5']);
    stage.cluster.world.after(2, () => killWorkerAndGuard(stage.host('n2')));
  });
  stage.powerOff('n1');
  stage.untilDecision('n2', 'promoting');
  stage.until('n3 has something of it', () => stage.server('n3').branch.tli === 2);
}

/** n1 is lost, and n2 is cut off with the row of its promotion, which nobody else has. */
export function promotedAndCutOff(stage: Stage): void {
  stage.at('n2', 'promoting', () => stage.isolate('n2'));
  stage.powerOff('n1');
  stage.untilDecision('n2', 'promoted');
  stage.run(300);
}

/** n1 is back and is promoted, too: its timeline has the number of the other one. */
export function promotedToSameNumber(stage: Stage): void {
  stage.boot('n1');
  stage.untilMaster('n1');
  stage.run(5000);
  stage.server('n1').crash('kill -9');
  stage.untilDecision('n1', 'promoted');
  stage.untilMaster('n1');
  // What went on since then is there before n2 and n3 see each other.
  for (let i = 0; i < 20; i++) stage.write('n1');
}

/** Less is lost than a cluster can bear: writes are taken again, whoever is still away (L1). */
export function mustServe(stage: Stage, withinMs: number): void {
  const { watcher } = stage.cluster;
  const since = stage.now;
  stage.writeAll();
  while (watcher.lastAcknowledged <= since && stage.now < since + withinMs) stage.run(100);
  if (watcher.lastAcknowledged <= since)
    watcher.violate('L1', `no writes for ${withinMs} ms while a majority is there`);
}

/** Others find it dead, by what their side says, and its votes on them are free. It hears nothing, and takes them for slow. */
export function seemsDead(stage: Stage, name: string, others: readonly string[]): void {
  stage.cut(name, others);
  stage.setPaths(others, [name], 'reject');
  resetVotes(stage, name, others);
}

/** These voters lose its session, and with it its vote; as standbys they lose its stream. */
export function resetVotes(stage: Stage, master: string, voters: readonly string[]): void {
  for (const voter of voters) {
    stage.endSessionOn(voter, master);
    stage.resetStream(voter);
  }
}

/** A session of that worker that stays on the voter: its end got lost. */
export function leaveSession(stage: Stage, voter: string, worker: string): void {
  const { network } = stage.cluster;
  const connection = new Connection(network, stage.host(worker), stage.server(voter).machine);
  stage.server(voter).accept(connection, 'worker', 'app', (session) => {
    if (typeof session !== 'string') session.owner = worker;
  });
}

/** Its postmaster hangs: who comes from elsewhere gets no answer, and those who were there are gone. */
export function acceptsNoSessions(stage: Stage, name: string, but: readonly string[] = []): void {
  const server = stage.server(name);
  const isSpared = (other: string) => other === name || but.includes(other);
  const { accept, incarnation } = server;
  server.accept = (...call) => {
    if (isSpared(call[0].ends[0].name) || server.incarnation !== incarnation) accept.apply(server, call);
  };
  for (const { name: other } of stage.cluster.hosts) if (!isSpared(other)) stage.endSessionOn(name, other);
}

/** n1 is lost, n2 is promoted, and its worker stands still before it writes the row of its epoch. */
export function stallsAsPromoted(stage: Stage): void {
  stage.powerOff('n1');
  stage.untilDecision('n2', 'promoting');
  stage.run(1);
  stage.host('n2').stallWorker();
}

/** The same; then n2 is cut off when the others have its promotion, but not that row. */
export function promotedWithoutRecord(stage: Stage, others: readonly string[]): void {
  stallsAsPromoted(stage);
  const has = (name: string) => stage.server(name).branch.tli === 2;
  stage.until('all have the promotion', () => others.every(has));
  stage.cut('n2', others);
  stage.host('n2').resumeWorker();
  stage.untilDecision('n2', 'election-aborted');
}

/** From now on, whenever another one decides so. */
export function expectDead(stage: Stage, name: string, before: 'votes-held' | 'promoting'): void {
  for (const { name: other } of stage.cluster.hosts)
    if (other !== name)
      stage.at(other, before, () => stage.expect(`${name} is dead`, !stage.server(name).writable));
}

/** Both members lost for T while n4 and n5 vote on; n3 comes back later. */
export function degrade(stage: Stage): void {
  for (const name of ['n2', 'n3']) stage.server(name).stop(() => undefined);
  stage.untilDecision('n1', 'went-async');
  stage.run(2000);
  stage.expectDecided('sync-changed', 'n1');
}

export function comesBack(stage: Stage, name: string): void {
  stage.server(name).start();
  const streams = () =>
    stage.server('n1').senders.some((sender) => sender.name === name && sender.state === 'streaming');
  stage.until(`${name} streams`, streams);
}

/** Clients that come all the while: an acknowledgement that slips through is seen. */
export function writeOften(stage: Stage, name: string, forMs: number): void {
  writesOn(stage, [name], forMs, undefined, 50);
}

/** In the moment in which its server writes such a row, before its worker hears of it. */
export function onWrite(stage: Stage, name: string, isIt: (row: Registry) => boolean, act: () => void): void {
  const { server } = stage.host(name);
  const writeRow = server.writeRow.bind(server);
  let done = false;
  server.writeRow = (row, basis) => {
    const lsn = writeRow(row, basis);
    if (!done && isIt(row)) {
      done = true;
      act();
    }
    return lsn;
  };
}

/** All its connections are taken: new sessions of workers are refused. */
export function isFull(stage: Stage, name: string, forMs: number): void {
  const { server } = stage.host(name);
  const accept = server.accept.bind(server);
  const until = stage.now + forMs;
  server.accept = (connection, kind, database, answer) =>
    kind === 'client' || stage.now >= until ? accept(connection, kind, database, answer) : answer('speaks');
}

/** Its startup process waits for a disk from the request on. Returns what ends that. */
export function waitsToPromote(recovery: Recovery): () => void {
  const requestPromotion = recovery.requestPromotion.bind(recovery);
  recovery.requestPromotion = () => {
    recovery.requestPromotion = requestPromotion;
    recovery.startupStep = () => undefined;
    requestPromotion();
  };
  return () => {
    Reflect.deleteProperty(recovery, 'startupStep');
    recovery.startupStep();
  };
}

/**
 * From the request on its startup process waits for an archive. When it is let go, it gets all that `master` has written from there, replays
 * it bit by bit and leaves recovery at the end. A start of the server ends all that.
 */
function waitsForArchive(recovery: Recovery): (master: Server, bytesEach20Ms: number) => void {
  const { server } = recovery;
  const own = ['startupStep', 'scheduleReplay', 'reset'];
  const goOn = () => {
    for (const name of own) Reflect.deleteProperty(recovery, name);
  };
  const requestPromotion = recovery.requestPromotion.bind(recovery);
  recovery.requestPromotion = () => {
    Object.assign(recovery, {
      requestPromotion,
      startupStep: () => undefined,
      scheduleReplay: () => undefined,
    });
    requestPromotion();
  };
  return (master, bytes) => {
    recovery.endReceiver('re-pointed');
    recovery.received(master.branch, master.end);
    const reset = recovery.reset.bind(recovery);
    recovery.reset = () => {
      goOn();
      reset();
    };
    const next = () => {
      recovery.replayed = Math.min(server.end, recovery.replayed + bytes);
      if (recovery.replayed < server.end) return server.after(20, next);
      goOn();
      recovery.startupStep();
    };
    next();
  };
}

/**
 * n1 seems dead, n2 is asked to promote and its worker dies; n1 is back and keeps its place in a new epoch. Gives what lets n2 go on
 * (waitsForArchive), and whether a server has the row of that epoch.
 */
export function masterOutlivesRequest(stage: Stage): {
  readonly replays: (bytesEach20Ms: number) => void;
  readonly isNew: (name: string) => boolean;
} {
  const others = ['n2', 'n3', 'n4', 'n5'];
  const replays = waitsForArchive(stage.server('n2').recovery);
  stage.at('n2', 'promoting', () => {
    stage.heal('n1', others);
    stage.cluster.world.after(20, () => stage.host('n2').killWorker());
  });
  stage.cut('n1', others);
  stage.setPaths(others, ['n1'], 'reject');
  for (const voter of others) stage.endSessionOn(voter, 'n1');
  for (const voter of others.slice(1)) stage.resetStream(voter);
  stage.untilDecision('n2', 'promoting');
  const { epoch } = stage.row('n1');
  const isNew = (name: string) => stage.row(name).epoch > epoch;
  stage.until('n1 keeps its place in a new epoch', () => isNew('n1') && stage.isMaster('n1'));
  return { replays: (bytes) => replays(stage.server('n1'), bytes), isNew };
}

/** Clients write there all the while, for so long or until that is so. */
export function writesOn(
  stage: Stage,
  names: readonly string[],
  forMs: number,
  until = () => false,
  everyMs = 20,
): void {
  for (let ms = 0; ms < forMs && !until(); ms += everyMs) {
    for (const name of names) stage.write(name);
    stage.run(everyMs);
  }
}

/** Somebody keeps the vote of `other` until `first` is being promoted, so that no ballots of its worker are there before. */
export function standsAlone(stage: Stage, first: string, other: string): void {
  const server = stage.server(other);
  const connection = new Connection(stage.cluster.network, stage.host(other), server.machine);
  server.accept(connection, 'client', 'app', (session) => {
    if (typeof session === 'string') return;
    server.locks.set(session.database, session);
    session.locked = true;
    stage.at(first, 'promoting', () => server.unlock(session));
  });
}

/** ALTER SYSTEM of synchronous_standby_names, and a reload; null = RESET. */
export function alterStandbyNames(stage: Stage, autoNames: string | null, name = 'n1'): void {
  const server = stage.server(name);
  server.alterSystem({ autoNames });
  server.reload();
}
