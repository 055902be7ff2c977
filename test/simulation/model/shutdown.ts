/** How a modelled server ends by itself. Cleanly: sessions end, commits under way are finished, then comes the checkpoint. */
import type { Server } from './server.js';

export const checkpointSize = 120;

/** pg_ctl stop -m fast. Walsenders stay until their standbys have the rest, if these answer. */
export function stop(server: Server, done: () => void): void {
  if (server.life === 'down') return done();
  if (begin(server, 'shuts down', done))
    server.after(server.world.random.between(50, 600), () => afterCommits(server, () => end(server)));
}

/** The same by the worker itself: every standby that streams and answers gets the rest, and is waited for. */
export function stopForHandover(server: Server, done: () => void): void {
  if (server.life !== 'up' || server.inRecovery) return stop(server, done);
  begin(server, 'shuts down to hand over', done);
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

/** One backend died: shared memory is made anew by the same postmaster, which comes back by itself. */
export function restartAfterBackendCrash(server: Server): void {
  if (server.life !== 'up' || server.frozen) return;
  const { postmasterAt } = server;
  server.say('a backend crashed: the postmaster starts over');
  server.down(false);
  server.start();
  server.postmasterAt = postmasterAt;
}
