/** Steps shared by many scenarios: operator actions, faults, and what the cluster must survive. */
import { openRequest } from '../../../../src/core/model/plan.js';
import type { Registry, Voter } from '../../../../src/core/model/types.js';
import { Connection } from '../../model/network.js';
import { withOpenRequest } from '../../model/planned-work.js';
import type { Recovery } from '../../model/recovery.js';
import type { Server } from '../../model/server.js';
import type { Stage } from '../stage.js';
import { killWorkerAndGuard } from './guards.js';

/** Calls del_node on the master for all these nodes at once. */
export function removeNodes(stage: Stage, ...names: readonly string[]): void {
  const row = stage.row('n1');
  const nodes = row.nodes.filter(({ name }) => !names.includes(name));
  stage.server('n1').writeRow({ ...row, nodes, version: row.version + 1 });
}

/** Does what `SELECT pgkeeper.switchover('n2')` does on n1. */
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

/** Requests a switchover, and repeats the request if it fails within a second, as its checkpoint may. */
export function insistOnSwitchover(stage: Stage, target: string): void {
  askSwitchover(stage, target);
  stage.run(1000);
  if (stage.decisions('switchover-failed').length > 0) askSwitchover(stage, target, 2);
}

/** Changes node_info on the master, and notifies its worker. */
export function changeNodes(
  stage: Stage,
  change: (nodes: readonly Voter[]) => readonly Voter[],
  master = 'n1',
): void {
  const row = stage.row(master);
  stage.server(master).writeRow({ ...row, nodes: change(row.nodes), version: row.version + 1 });
  stage.host(master).hint();
}

/** Calls del_node on the master, and notifies its worker. */
export function removeNode(stage: Stage, name: string, master = 'n1'): void {
  changeNodes(stage, (nodes) => nodes.filter((node) => node.name !== name), master);
}

/** The server crashes and cannot start again, as when its port is taken. */
export function crashesForGood(stage: Stage, name: string): void {
  stage.server(name).startFails = true;
  stage.server(name).crash('kill -9');
}

/** Kills and restarts the worker of n1, as systemd does. */
export function restartWorker(stage: Stage): void {
  stage.host('n1').killWorker();
  stage.run(200);
  stage.host('n1').startWorker();
}

/** Powers the host on and starts only the worker, which then starts the server. */
export function workerStartsServer(stage: Stage, name: string): void {
  const host = stage.host(name);
  host.powerOn();
  host.startWorker();
}

/**
 * n1 is lost. n2 is promoted and never records its epoch. n3 receives WAL of that timeline, and both are cut
 * off from the rest.
 */
export function promotedWithOneFollower(stage: Stage): void {
  stage.at('n2', 'promoting', () => {
    stage.cut(['n2', 'n3'], ['n1', 'n4', 'n5']);
    stage.cluster.world.after(2, () => killWorkerAndGuard(stage.host('n2')));
  });
  stage.powerOff('n1');
  stage.untilDecision('n2', 'promoting');
  stage.until('n3 has something of it', () => stage.server('n3').branch.tli === 2);
}

/** n1 is lost. n2 is promoted and cut off, so no other node gets its new cluster state. */
export function promotedAndCutOff(stage: Stage): void {
  stage.at('n2', 'promoting', () => stage.isolate('n2'));
  stage.powerOff('n1');
  stage.untilDecision('n2', 'promoted');
  stage.run(300);
}

/** n1 comes back and is promoted too. Its timeline gets the same number as that of n2. */
export function promotedToSameNumber(stage: Stage): void {
  stage.boot('n1');
  stage.untilMaster('n1');
  stage.run(5000);
  stage.server('n1').crash('kill -9');
  stage.untilDecision('n1', 'promoted');
  stage.untilMaster('n1');
  // n1 writes this WAL before n2 and n3 see each other.
  for (let i = 0; i < 20; i++) stage.write('n1');
}

/**
 * The cluster can survive the faults so far, so it must accept writes again whichever nodes are still away
 * (L1).
 */
export function mustServe(stage: Stage, withinMs: number): void {
  const { watcher } = stage.cluster;
  const since = stage.now;
  stage.writeAll();
  while (watcher.lastAcknowledged <= since && stage.now < since + withinMs) stage.run(100);
  if (watcher.lastAcknowledged <= since)
    watcher.violate('L1', `no writes for ${withinMs} ms while a majority is there`);
}

/**
 * To `others`, `name` seems dead, and its votes on them are free. `name` gets no reset and takes them for
 * slow.
 */
export function seemsDead(stage: Stage, name: string, others: readonly string[]): void {
  stage.cut(name, others);
  stage.setPaths(others, [name], 'reject');
  resetVotes(stage, name, others);
}

/** These voters end the master's sessions, which frees its votes. As standbys they also lose its stream. */
export function resetVotes(stage: Stage, master: string, voters: readonly string[]): void {
  for (const voter of voters) {
    stage.endSessionOn(voter, master);
    stage.resetStream(voter);
  }
}

/** Leaves a session of `worker` on the voter, as if the packet that closes it was lost. */
export function leaveSession(stage: Stage, voter: string, worker: string): void {
  const { network } = stage.cluster;
  const connection = new Connection(network, stage.host(worker), stage.server(voter).machine);
  stage.server(voter).accept(connection, 'worker', 'app', (session) => {
    if (typeof session !== 'string') session.owner = worker;
  });
}

/** The postmaster hangs: remote connection attempts get no answer, and the sessions of remote workers end. */
export function acceptsNoSessions(stage: Stage, name: string, but: readonly string[] = []): void {
  const server = stage.server(name);
  const isSpared = (other: string) => other === name || but.includes(other);
  const { accept, incarnation } = server;
  server.accept = (...call) => {
    if (isSpared(call[0].ends[0].name) || server.incarnation !== incarnation) accept.apply(server, call);
  };
  for (const { name: other } of stage.cluster.hosts) if (!isSpared(other)) stage.endSessionOn(name, other);
}

/** n1 is lost and n2 is promoted. The worker of n2 hangs before it records the new epoch. */
export function stallsAsPromoted(stage: Stage): void {
  stage.powerOff('n1');
  stage.untilDecision('n2', 'promoting');
  stage.run(1);
  stage.host('n2').stallWorker();
}

/**
 * Like `stallsAsPromoted`. n2 is then cut off when the others have its timeline but not its cluster state.
 */
export function promotedWithoutRecord(stage: Stage, others: readonly string[]): void {
  stallsAsPromoted(stage);
  const has = (name: string) => stage.server(name).branch.tli === 2;
  stage.until('all have the promotion', () => others.every(has));
  stage.cut('n2', others);
  stage.host('n2').resumeWorker();
  stage.untilDecision('n2', 'election-aborted');
}

/** Expects that `name` is not writable when any other node next makes the decision `before`. */
export function expectDead(stage: Stage, name: string, before: 'votes-held' | 'promoting'): void {
  for (const { name: other } of stage.cluster.hosts)
    if (other !== name)
      stage.at(other, before, () => stage.expect(`${name} is dead`, !stage.server(name).writable));
}

/** Stops both members of R for T, while n4 and n5 keep voting. The master becomes degraded. */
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

/** Clients write continuously, so that the checkers see any acknowledgement that slips through. */
export function writeOften(stage: Stage, name: string, forMs: number): void {
  writesOn(stage, [name], forMs, undefined, 50);
}

/** Runs `act` when the server writes a matching cluster state, before its worker gets the answer. */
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

/** All connection slots of the server are taken, so it refuses new sessions of workers. */
export function isFull(stage: Stage, name: string, forMs: number): void {
  const { server } = stage.host(name);
  const accept = server.accept.bind(server);
  const until = stage.now + forMs;
  server.accept = (connection, kind, database, answer) =>
    kind === 'client' || stage.now >= until ? accept(connection, kind, database, answer) : answer('speaks');
}

/**
 * The startup process waits for a disk from the promotion request on. The returned function ends the wait.
 */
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
 * The startup process waits for an archive from the promotion request on. When released, it restores all WAL
 * of `master`, replays it gradually, and then leaves recovery. A restart of the server cancels this.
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
 * n1 seems dead, n2 is asked to promote, and its worker dies. n1 comes back and stays master in a new epoch.
 * `replays` releases n2 (see `waitsForArchive`). `isNew` says whether a server has the cluster state of that
 * epoch.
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

/** Clients write on these servers for `forMs`, or until `until` is true. */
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

/**
 * A client holds the vote of `other` until `first` is being promoted, so that the worker of `other` writes no
 * ballots before then.
 */
export function standsAlone(stage: Stage, first: string, other: string): void {
  holdVote(stage, other, (release) => stage.at(first, 'promoting', release));
}

/** A session that no worker may terminate takes the vote of that node. */
export function holdVote(stage: Stage, name: string, onHeld: (release: () => void) => void): void {
  const server = stage.server(name);
  const connection = new Connection(stage.cluster.network, stage.host(name), server.machine);
  server.accept(connection, 'client', 'app', (session) => {
    if (typeof session === 'string') return;
    server.locks.set(session.database, session);
    session.locked = true;
    onHeld(() => server.unlock(session));
  });
}

/** Sets synchronous_standby_names by ALTER SYSTEM and reloads. null resets it. */
export function alterStandbyNames(stage: Stage, autoNames: string | null, name = 'n1'): void {
  const server = stage.server(name);
  server.alterSystem({ autoNames });
  server.reload();
}
