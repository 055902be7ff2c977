/** Reconciles the replication slots of the local server, and logs what changed. */
import type pg from 'pg';
import type { Note } from '../../core/model/reasons.js';
import type { SlotAction } from '../../core/replication/slot-plan.js';
import type { WithSession } from '../../jobs/scheduler.js';
import type { SharedSession } from '../../jobs/shared-session.js';
import type { Situation } from '../../jobs/situation.js';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import type { KeptSession } from '../../postgres/client/kept-session.js';
import { advanceReplicaSlot } from '../../postgres/upkeep/replica-slot.js';
import {
  describeAction,
  reconcileSlots,
  type SeenSlots,
  type SlotMemoryStore,
  type SlotReport,
} from '../../postgres/upkeep/slots.js';
import type { Settings } from '../../settings/settings.js';
import { messageOf } from '../../text/error-text.js';

/**
 * How long slots are left alone after a role was taken or the master came back. A missing slot keeps a standby
 * from streaming from a restored master, and the comparison of their WAL begins within this time (I31).
 */
const pauseMs = 900;
const timeoutMs = 3000;

export interface SlotUpkeepOptions {
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly logger: Logger;
  readonly warnings: Warnings;
  readonly note: (note: Note) => void;
  readonly memory: SlotMemoryStore;
  readonly sessionOnMaster: SharedSession;
  /** Does every other node that answers have the replication slot of this one? */
  readonly slotIsEverywhere: () => boolean;
  /** The standbys whose WAL may differ from the master's. */
  readonly standbysInDoubt: () => readonly string[];
  /** The master's conninfo in the newest cluster state. A delayed replica's own registry is older. */
  readonly masterConninfo: () => string | null;
  readonly space: () => {
    readonly isShort: boolean;
    report(seen: SeenSlots | null): void;
    withdraw(): void;
  };
  readonly onLogicalSlots: () => void;
  /** Called in place of a run that falls into the pause. */
  readonly onPostponed: () => void;
}

export class SlotUpkeep {
  readonly #options: SlotUpkeepOptions;
  /** A worker that was started with a wrong database finds no nodes, and must not drop their slots. */
  #hadNodes = false;
  #pausedUntil = 0;
  #lastChange: Promise<unknown> = Promise.resolve();

  constructor(options: SlotUpkeepOptions) {
    this.#options = options;
  }

  show(before: Situation, { view, state }: Situation): void {
    this.#hadNodes ||= view.nodes > 0;
    const findsMaster = state.name === 'standby:connected' && before.state.name !== state.name;
    if (findsMaster || !before.isCalm) this.#pausedUntil = performance.now() + pauseMs;
  }

  mayRun(): boolean {
    return this.#options.situation().isCalm && this.#hadNodes;
  }

  /** True while the worker may change the slots that its server keeps for others. */
  keepsSlots(): boolean {
    return this.mayRun() && !this.#isReplica() && performance.now() >= this.#pausedUntil;
  }

  async run(withSession: WithSession): Promise<void> {
    const { space, onPostponed } = this.#options;
    // The jobs that were left out at this tick are postponed with this one.
    if (!this.#isReplica() && !this.keepsSlots()) return onPostponed();
    await this.alone(() =>
      withSession(async (client) => {
        if (this.#isReplica()) await this.#tendReplica(client);
        else if (this.keepsSlots()) space().report(await this.reconcile(client));
        else onPostponed();
      }),
    );
  }

  /** SpaceWatch changes the same slots and the same file, so the two take turns however long one takes. */
  alone<T>(change: () => Promise<T>): Promise<T> {
    const result = this.#lastChange.then(change);
    this.#lastChange = result.catch(() => undefined);
    return result;
  }

  /** Call it inside `alone`. Returns null if the slots could not be polled. */
  async reconcile(client: pg.Client): Promise<SeenSlots | null> {
    const { settings, situation, slotIsEverywhere, standbysInDoubt, space, memory, note } = this.#options;
    const report = await this.#attempt((onMaster) => {
      const { nodeName: name, manageSlots: manages } = settings();
      const isLeftAlone = situation().state.name === 'maintenance';
      const node = {
        name,
        manages,
        isEverywhere: slotIsEverywhere(),
        isLeftAlone,
        isShort: space().isShort,
        inDoubt: standbysInDoubt(),
      };
      return reconcileSlots(client, onMaster, node, memory, timeoutMs);
    });
    for (const slot of report?.lostUserSlots ?? []) note({ code: 'user-slot-lost', details: { slot } });
    return report?.seen ?? null;
  }

  #isReplica(): boolean {
    return this.#options.situation().state.role === 'replica';
  }

  /** A replica keeps no slots for others, so this drops those that it had as a node. */
  async #tendReplica(client: pg.Client): Promise<void> {
    const { settings, situation, masterConninfo, space, memory, onLogicalSlots } = this.#options;
    const { nodeName: name } = settings();
    const node = { name, manages: false, isEverywhere: false, isLeftAlone: false };
    space().withdraw();
    await this.#attempt(async (session) => {
      const report = await reconcileSlots(client, session, node, memory, timeoutMs);
      // The next step fails while the master is down.
      if (report.usesLogical === true) onLogicalSlots();
      const conninfo = masterConninfo();
      if (conninfo !== null && situation().state.name === 'replica:streaming')
        await advanceReplicaSlot(client, { session, conninfo }, name, timeoutMs);
      return report;
    });
  }

  /** Returns null if an election has begun during the wait for the session on the master. */
  async #attempt(work: (onMaster: KeptSession) => Promise<SlotReport>): Promise<SlotReport | null> {
    const { sessionOnMaster, logger, warnings, onLogicalSlots } = this.#options;
    const report = await sessionOnMaster
      .use(async (session) => (this.mayRun() ? work(session) : null))
      .catch(failed);
    if (report === null) return null;
    for (const action of report.done) logger[levelOf(action)](describeAction(action));
    warnings.warn('slots', report.failures.join('; '));
    if (report.usesLogical === true) onLogicalSlots();
    return report;
  }
}

function levelOf(action: SlotAction): 'debug' | 'info' | 'warn' {
  if (action.kind === 'advance') return 'debug';
  return action.kind === 'remake' && action.since === 'lost' ? 'warn' : 'info';
}

function failed(error: unknown): SlotReport {
  return { done: [], failures: [`could not check the replication slots: ${messageOf(error)}`] };
}
