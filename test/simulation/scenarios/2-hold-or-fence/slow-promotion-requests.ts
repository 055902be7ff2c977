/**
 * Sync off: the statement that requests a promotion outlives its worker, and shows no effect yet when the
 * next worker polls (I22).
 */
import type { Server } from '../../model/server.js';
import { one, type Scenario, type Without } from '../scenario.js';
import type { Stage } from '../stage.js';
import { waitsToPromote, writesOn } from '../steps/cluster.js';

/**
 * The backend waits for the disk in pg_promote and keeps the vote. The request and the reload follow when the
 * wait ends. The worker restarts meanwhile.
 */
function hangsInRequest(stage: Stage, name: string, forMs: number, goesOn: (server: Server) => void): void {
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
      goesOn(server);
      forgetSession(holder);
    });
  };
}

function asksAndReloads(server: Server): void {
  server.recovery.requestPromotion();
  server.reload();
}

/** n1 is lost, and n2 is cut off as it is asked to promote. */
function asksAlone(stage: Stage, forMs: number, goesOn: (server: Server) => void): void {
  stage.run(20_000);
  hangsInRequest(stage, 'n2', forMs, goesOn);
  stage.at('n2', 'promoting', () => stage.isolate('n2'));
  stage.server('n1').crash('kill -9');
  stage.untilDecision('n2', 'promoting');
  writesOn(stage, ['n1', 'n2', 'n3'], 50_000);
}

export const trustsAtOnce = one(
  'core/guard-deadline.js',
  'k.now - k.startedAt < failoverTimeMs(k.settings)',
  'false',
);

const standsDownAtOnce: Without = {
  rule: 'the guard of a standby stays as it is until its worker is older than T',
  replacements: trustsAtOnce,
  shows: /^S[13]: /,
};

export const slowPromotionRequests: readonly Scenario[] = [
  {
    name: 'I22 a promotion request waits for the disk, and the worker that sent it restarts',
    why: 'the next worker finds a plain standby, and would stand down the guard',
    setting: { nodes: 3, names: '' },
    script(stage) {
      stage.run(20_000);
      hangsInRequest(stage, 'n2', 40_000, asksAndReloads);
      stage.server('n1').crash('kill -9');
      stage.untilDecision('n2', 'promoting');
      writesOn(stage, ['n1', 'n2', 'n3'], 50_000);
    },
    without: standsDownAtOnce,
  },
  {
    name: 'I22 a promotion request waits a second for the disk while its worker restarts, and the postmaster then hangs',
    why: "the previous worker's session is gone, and its promise does not show",
    setting: { nodes: 3, names: '' },
    script(stage) {
      asksAlone(stage, 1000, (server) => server.after(35_000, () => asksAndReloads(server)));
    },
    without: standsDownAtOnce,
  },
  {
    name: 'I22 a promotion request waits until statement_timeout while its worker restarts, and the promotion is slow',
    why: 'the statement is cancelled between the request and the reload',
    setting: { nodes: 3, names: '' },
    script(stage) {
      asksAlone(stage, 3500, (server) => {
        stage.cluster.world.after(30_000, waitsToPromote(server.recovery));
        server.recovery.requestPromotion();
      });
    },
    without: standsDownAtOnce,
  },
];
