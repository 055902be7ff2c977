/** For unit tests of hooks and metrics: views of a node, decisions, and commands that end when the test says. */
import { setImmediate as immediate } from 'node:timers/promises';
import type { Lsn } from '../../src/core/formats/lsn.js';
import { newKeeper } from '../../src/core/model/new-keeper.js';
import type { ReasonCode, ReasonRecord } from '../../src/core/model/reasons.js';
import { type NodeView, nodeView } from '../../src/core/node-view.js';
import type { HookOutcome, HookRun } from '../../src/process/hook.js';
import { poll, settingsOfN1 } from './core-state.js';

/** n1 before its worker has polled any server. */
export const startingView: NodeView = nodeView(newKeeper(settingsOfN1, 0), 0);

export const masterView: NodeView = {
  ...startingView,
  state: 'master:connected',
  isPrimary: true,
  leaseLeftMs: 9000,
  master: 'n1',
  server: poll({ inRecovery: false, received: 5000n as Lsn, registry: null }),
};

export const standbyView: NodeView = {
  ...startingView,
  state: 'standby:connected',
  isReplica: true,
  master: 'n2',
  server: poll({ inRecovery: true, received: 5000n as Lsn, registry: null }),
};

export function decision(code: ReasonCode, at = 0, details: ReasonRecord['details'] = {}): ReasonRecord {
  return { code, at, epoch: 1, again: false, details };
}

export class HeldCommands {
  readonly runs: HookRun[] = [];
  readonly #pending: ((ok: boolean) => void)[] = [];

  readonly run = (_command: string, run: HookRun): Promise<HookOutcome> => {
    this.runs.push(run);
    return new Promise((resolve) =>
      this.#pending.push((ok) => resolve({ hook: run.hook, event: run.event, ok, detail: '', tookMs: 0 })),
    );
  };

  /** The `%v` of every command that has been started. */
  async started(): Promise<readonly string[]> {
    await immediate();
    return this.runs.map(({ event }) => event);
  }

  /** Ends the oldest running command. */
  async finish(ok = true): Promise<void> {
    await immediate();
    this.#pending.shift()?.(ok);
    await immediate();
  }

  /** Lets every command succeed, including those that start meanwhile. */
  async finishAll(): Promise<readonly string[]> {
    do await this.finish();
    while (this.#pending.length > 0);
    return this.started();
  }
}
