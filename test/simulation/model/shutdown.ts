/** The shutdown of a modelled server. Sessions end, running commits finish, and then comes the checkpoint. */
import type { Server } from './server.js';

export const checkpointSize = 120;

/** pg_ctl stop -m fast. Walsenders stay until the standbys that respond have the remaining WAL. */
export function stop(server: Server, done: () => void): void {
  if (server.life === 'down') return done();
  if (begin(server, 'shuts down', done))
    server.after(server.world.random.between(50, 600), () => afterCommits(server, () => end(server)));
}

/** The worker's own clean stop for a switchover. It waits until every streaming standby has all WAL. */
export function stopForHandover(server: Server, done: () => void): void {
  if (server.life !== 'up' || server.inRecovery) return stop(server, done);
  begin(server, 'shuts down for a switchover', done);
  const waitForSenders = () => {
    if (server.senders.every((sender) => sender.flushed >= server.end)) end(server);
    else server.after(5, waitForSenders);
  };
  const checkpoint = () => {
    server.append(checkpointSize);
    waitForSenders();
  };
  server.after(server.world.random.tail(20, 300), () => afterCommits(server, checkpoint));
}

function begin(server: Server, what: string, done: () => void): boolean {
  server.whenDown.push(done);
  if (server.life === 'stopping') return false;
  server.say(what);
  server.life = 'stopping';
  for (const session of [...server.sessions]) server.endSession(session, 'planned-stop', 'shutdown');
  server.waiters = [];
  server.recovery.promoteRequested = false;
  return true;
}

function afterCommits(server: Server, action: () => void): void {
  if (server.committing === null) action();
  else server.after(5, () => afterCommits(server, action));
}

function end(server: Server): void {
  server.say('is shut down');
  server.down(true);
}

/** A backend has died. The same postmaster reinitialises shared memory and restarts the server. */
export function restartAfterBackendCrash(server: Server): void {
  if (server.life !== 'up' || server.frozen) return;
  const { postmasterAt } = server;
  server.say('restarts, because a backend crashed');
  server.down(false);
  server.start();
  server.postmasterAt = postmasterAt;
}
