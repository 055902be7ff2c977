/** Sync off: the statement that asks for a promotion outlives its worker, and nothing shows of it yet when the next one looks (I22). */
import { writesOn } from './circumstances.js';
import { one, type Scenario } from './scenario.js';
import type { Stage } from './stage.js';

/** Its backend waits for the disk in pg_promote, and keeps the vote: request and reload come when that is over. Its worker is started anew meanwhile. */
function hangsInRequest(stage: Stage, name: string, forMs: number): void {
  const host = stage.host(name);
  const { server } = host;
  const { world } = stage.cluster;
  server.recovery.requestPromotion = () => {
    Reflect.deleteProperty(server.recovery, 'requestPromotion');
    const [holder] = server.locks.values();
    const forgetSession = server.forgetSession.bind(server);
    const { incarnation } = server;
    const hangs = () => server.incarnation === incarnation;
    server.reload = () => Reflect.deleteProperty(server, 'reload');
    server.forgetSession = (session) => (session === holder && hangs() ? undefined : forgetSession(session));
    world.after(8, () => host.killWorker());
    world.after(200, () => host.startWorker());
    world.after(forMs, () => {
      Reflect.deleteProperty(server, 'forgetSession');
      if (!hangs() || holder === undefined) return;
      server.recovery.requestPromotion();
      server.reload();
      forgetSession(holder);
    });
  };
}

export const slowRequests: readonly Scenario[] = [
  {
    name: 'I22 the request for a promotion waits for a disk, and the worker that sent it is started anew',
    why: 'the next one finds a plain standby, and would stand the guard down',
    setting: { nodes: 3, names: '' },
    play(stage) {
      stage.run(20_000);
      hangsInRequest(stage, 'n2', 40_000);
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n2', 'promoting');
      writesOn(stage, ['n1', 'n2', 'n3'], 50_000);
    },
    without: {
      rule: 'the guard of a standby stays while a session of the worker before is left there',
      replacements: one('core/guard-deadline.js', 'sessions > 1 || ', ''),
      shows: /^S[13]: /,
    },
  },
];
