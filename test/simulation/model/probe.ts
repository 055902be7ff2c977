/**
 * Probes on new connections: whether a peer reaches the master, and whether the local server accepts
 * sessions.
 */
import type { ComparedServer, WalComparisonRequest } from '../../../src/core/model/effects.js';
import type { WalVerdict } from '../../../src/core/model/types.js';
import type { Emit, Probe } from '../../../src/ports.js';
import { targetOf } from './configuration.js';
import type { Host } from './host.js';
import { Connection, type Machine } from './network.js';
import type { Server } from './server.js';
import { holds } from './wal.js';

/**
 * Connects and runs SELECT 1, or `work`. The outcome is null if the server refused or did not respond in
 * time.
 */
function ask(
  from: Machine,
  server: Server,
  timeoutMs: number,
  work: ((reply: (text: boolean | null) => void) => void) | null,
  answer: (outcome: 'answered' | 'error' | null, result: boolean | null) => void,
): void {
  const { world, network } = server.around;
  const connection = new Connection(network, from, server.machine);
  let over = false;
  const finish = (outcome: 'answered' | 'error' | null, result: boolean | null) => {
    if (over) return;
    over = true;
    connection.close(0);
    answer(outcome, result);
  };
  world.after(timeoutMs, () => finish(null, null));
  connection.onEnd[0] = () => finish(null, null);
  connection.send(0, () =>
    server.accept(connection, 'probe', 'postgres', (session) => {
      if (typeof session === 'string') {
        connection.send(1, () => finish(session === 'refused' ? null : 'error', null));
        return;
      }
      const reply = (result: boolean | null) => {
        if (session.alive) connection.send(1, () => finish('answered', result));
      };
      if (work === null) reply(true);
      else work(reply);
    }),
  );
}

const forkSearchMs = 50;

export class ProbeModel implements Probe {
  readonly #host: Host;
  readonly #emit: Emit;

  constructor(host: Host, emit: Emit) {
    this.#host = host;
    this.#emit = emit;
  }

  indirectPoll(via: string, viaConninfo: string, target: string, round: number, timeoutMs: number): void {
    const { server } = this.#host;
    const { around } = server;
    const peer = around.serverNamed(targetOf(viaConninfo).host);
    const targetServer = around.serverNamed(targetOf(target).host);
    if (peer === undefined || targetServer === undefined) {
      this.#emit({ kind: 'indirect-answer', via, round, sees: null });
      return;
    }
    ask(
      this.#host,
      peer,
      timeoutMs,
      (reply) =>
        ask(peer.machine, targetServer, timeoutMs, null, (outcome) =>
          peer.receiveMessage(() => reply(outcome === 'answered')),
        ),
      (outcome, result) =>
        this.#emit({ kind: 'indirect-answer', via, round, sees: outcome === 'answered' ? result : null }),
    );
  }

  probeStandby(voter: string, conninfo: string, timeoutMs: number): void {
    const emit = (passed: boolean) => this.#emit({ kind: 'standby-probe', voter, passed });
    const standby = this.#host.server.around.serverNamed(targetOf(conninfo).host);
    if (standby === undefined) emit(false);
    else ask(this.#host, standby, timeoutMs, null, (outcome) => emit(outcome === 'answered'));
  }

  /** The network is left out. Only the search for a fork takes time. */
  compareWal(request: WalComparisonRequest): void {
    const { server } = this.#host;
    const [master, standby] = [request.master, request.standby].map(({ conninfo }: ComparedServer) =>
      conninfo === null ? server : server.around.serverNamed(targetOf(conninfo).host),
    );
    const emit = (verdict: WalVerdict) => this.#emit({ kind: 'wal-compared', voter: request.voter, verdict });
    if (master === undefined || standby === undefined) return emit('failed');
    const { replayed, hasOwnWal } = standby.recovery;
    const isChanged = master.inRecovery || master.branch.tli !== standby.branch.tli || replayed > master.end;
    if (isChanged) return emit('failed');
    const isGone = replayed < master.recovery.walFrom;
    if (isGone || holds(master.branch, master.end, standby.branch, replayed)) return emit('same');
    server.around.world.after(forkSearchMs, () => emit(hasOwnWal ? 'differs' : 'restored'));
  }

  /** Load does not hide a postmaster's progress. A hung one answers if it resumes in time. */
  probeOwn(timeoutMs: number): void {
    const { server, world } = this.#host;
    const deadline = world.now + timeoutMs;
    server.after(0.1, () =>
      this.#emit({ kind: 'own-probe', alive: server.life !== 'down' && world.now <= deadline }),
    );
  }

  probeLogin(timeoutMs: number): void {
    ask(this.#host, this.#host.server, timeoutMs, null, (outcome) => {
      if (outcome !== null) this.#emit({ kind: 'login-answered' });
    });
  }
}
