/** Turns each effect into a call of a port. Results come back as events. */
import type { Effect } from '../core/model/effects.js';
import type { Ports } from '../ports.js';

export function perform(effect: Effect, ports: Ports, conninfoOf: (voter: string) => string | null): void {
  switch (effect.kind) {
    case 'open':
      return ports.voters.open(effect);
    case 'close':
      return ports.voters.close(effect.voter);
    case 'command':
      return ports.voters.command(
        effect.voter,
        effect.id,
        effect.command,
        effect.timeoutMs,
        effect.noticeCheck,
      );
    case 'indirect-poll':
      return ports.probe.indirectPoll(
        effect.via,
        conninfoOf(effect.via) ?? '',
        effect.conninfo,
        effect.round,
        effect.timeoutMs,
      );
    case 'probe-own':
      return ports.probe.probeOwn(effect.timeoutMs);
    case 'probe-login':
      return ports.probe.probeLogin(effect.timeoutMs);
    case 'probe-standby':
      return ports.probe.probeStandby(effect.voter, conninfoOf(effect.voter) ?? '', effect.timeoutMs);
    case 'compare-wal':
      return ports.probe.compareWal(effect);
    case 'listen':
      return ports.notifications.listen(effect.voter, effect.conninfo);
    case 'signal-watcher':
      return ports.watcher?.signal(effect.pid);
    case 'inspect-server':
      return ports.server.inspect();
    case 'retire-server':
      return ports.server.retire(effect.names, effect.diverged);
    case 'start-server':
      return ports.server.start(effect.as);
    case 'find-losses':
      return ports.losses?.find(effect.request, effect.target);
    case 'warm-target':
      return ports.warming?.warm(effect.request, effect.target, effect.timeoutMs);
    case 'checkpoint-own':
      return ports.server.checkpoint(effect.timeoutMs);
    case 'stop-server':
      return ports.server.stop(effect.timeoutMs);
    case 'pause-pools':
      return ports.pools.pause(effect.timeoutMs);
    case 'resume-pools':
      return ports.pools.resume();
    case 'rejoin-server':
      return ports.server.rejoin(effect.source, effect.mode, effect.follow, effect.mayEmpty);
    case 'clear-stale':
      return ports.server.clearStale();
    case 'end-wal-receiver':
      return ports.server.endWalReceiver();
    case 'end-wal-sender':
      return ports.server.endWalSender(effect.pid);
    case 'run-hook':
      return ports.hooks.run(effect);
  }
}
