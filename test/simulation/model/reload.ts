/** A reload reaches each process separately, and some late: postmaster, checkpointer, walsenders, startup. */
import { namesOf, syncSetting } from './configuration.js';
import type { Server } from './server.js';
import { releaseUnheld } from './sync-replication.js';

/** The postmaster reloads first. Every other process reads the files as they are when it gets to them. */
export function reloadProcesses(server: Server): void {
  const { random } = server.world;
  server.after(random.tail(1, 30), () => {
    server.postmasterConfiguration = server.configuration;
    server.gate?.permit.reload();
    releaseUnheld(server);
    server.after(random.tail(2, 60), () => reloadCheckpointer(server));
    server.after(random.tail(2, 60), () => server.recovery.reload());
    for (const sender of [...server.senders])
      server.after(random.tail(3, sender.slowReload ? 4000 : 80), () => sender.reload());
  });
}

/** Without the gate, only the checkpointer decides whether commits wait for standbys. */
function reloadCheckpointer(server: Server): void {
  if (server.world.now < server.checkpointerBusyUntil) {
    server.checkpointerIsLate = true;
    server.at(server.checkpointerBusyUntil, () => reloadCheckpointer(server));
    return;
  }
  server.checkpointerIsLate = false;
  server.promotedUnheld = false;
  const on = syncSetting(namesOf(server.configuration)).needed > 0;
  if (on === server.waitingOn) return;
  server.waitingOn = on;
  releaseUnheld(server);
}
