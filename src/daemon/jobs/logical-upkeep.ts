/**
 * Looks after logical replication slots. It sleeps, without a session, until the slots' upkeep sees such a
 * slot. It makes no failover decision, nothing waits for it, and it rests while an election is near.
 */
import type pg from 'pg';
import { frozenSlotsWarning } from '../../cluster/diagnosis/subjects/frozen-slots.js';
import { since } from '../../core/formats/postgres-versions.js';
import type { Note } from '../../core/model/reasons.js';
import {
  awaitedSlots,
  isOperatorsSetting,
  isWorkersValue,
  type Stalls,
  trackStalls,
} from '../../core/replication/awaited-slots.js';
import {
  type Drop,
  type LogicalPlan,
  planLogicalSlots,
  planWithoutCopies,
} from '../../core/replication/logical-slot-plan.js';
import {
  frozenSlots,
  type LogicalPoll,
  type LogicalSlot,
  persistentSlots,
} from '../../core/replication/logical-slots.js';
import type { Next } from '../../jobs/scheduler.js';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { wholeConninfo } from '../../postgres/client/node-address.js';
import {
  dropOnStandby,
  isSlotSyncWaiting,
  logStandbySnapshot,
  pollLogicalSlots,
  readAwaitedSlots,
  readSurroundings,
  type Surroundings,
  writeAwaitedSlots,
} from '../../postgres/upkeep/logical-slots.js';
import { SlotCopy } from '../../postgres/upkeep/slot-copy.js';
import { endSlotSyncWorker } from '../../process/terminate.js';
import type { Settings } from '../../settings/settings.js';
import { messageOf } from '../../text/error-text.js';

const timeoutMs = 3000;

const dropReasons: Readonly<Record<Drop['why'], string>> = {
  superseded: 'it dates from when this server was master, and the present master has that slot',
  unusable: "it was invalid, or differed from the master's slot; a new copy follows",
  unwanted: 'it was a copy that is no longer needed',
};

export interface LogicalUpkeepOptions {
  readonly settings: () => Settings;
  readonly logger: Logger;
  readonly warnings: Warnings;
  readonly note: (note: Note) => void;
  /** False while an election is near. */
  readonly mayRun: () => boolean;
  /** The registry of a delayed replica may still list it as a node. */
  readonly isReplica: () => boolean;
  /** The slots whose copies were given up for room. */
  readonly givenUp: () => Promise<readonly string[]>;
}

export class LogicalUpkeep {
  readonly #options: LogicalUpkeepOptions;
  readonly #session = new KeptSession('pgkeeper upkeep');
  readonly #sessionOnMaster = new KeptSession('pgkeeper upkeep');
  readonly #copies = new Map<string, SlotCopy>();
  /** The steps that have failed, and have not succeeded since. */
  readonly #failing = new Set<string>();
  /** On a standby: the master's slots at the last poll, and those of which this worker keeps copies. */
  #seen: { master: string; slots: readonly LogicalSlot[]; copied: readonly string[] } | null = null;
  #asMaster: readonly string[] = [];
  #stalls: Stalls = new Map();
  /** Since when this master has had no standby that streams. */
  #aloneSince: number | null = null;

  constructor(options: LogicalUpkeepOptions) {
    this.#options = options;
  }

  /** The master's slots of which this worker keeps a copy or a draft. */
  get copied(): readonly string[] {
    return [...(this.#seen?.copied ?? []), ...this.#copies.keys()];
  }

  /** Ends the session of that copy, and its draft with it. */
  endCopy(name: string): void {
    this.#keepCopies([...this.#copies.keys()].filter((one) => one !== name));
  }

  /** Ends all sessions, so that none delays replay, a promotion or a shutdown. */
  interrupt(): void {
    this.#session.end();
    this.#sessionOnMaster.end();
    this.#keepCopies([]);
  }

  /** It is busy while consumers or a new copy may be waiting for the worker. */
  async run(): Promise<Next> {
    const { mayRun, settings } = this.#options;
    if (!mayRun()) return 'busy';
    const run = () => this.#session.run(settings().ownConninfo, timeoutMs, (client) => this.#tend(client));
    const next = await this.#attempt<Next>('check the logical slots', run, 'busy');
    // A session may have been opened after an interruption.
    if (next === 'asleep' || !mayRun()) this.interrupt();
    return next;
  }

  async #tend(client: pg.Client): Promise<Next> {
    const { nodeName, manageSlots } = this.#options.settings();
    const own = await pollLogicalSlots(client, timeoutMs);
    const around = await readSurroundings(client, timeoutMs);
    // The registry of a server that is changing its role still describes the other role.
    if (own.inRecovery === (around.master === nodeName)) return 'busy';
    const isNode = !this.#options.isReplica() && around.nodes.some(({ name }) => name === nodeName);
    const isMember = manageSlots && isNode;
    const frozen = isNode ? [] : frozenSlots(own);
    if (this.#isNews('frozen', frozen.join(', ')))
      this.#options.logger.warn(frozenSlotsWarning('this server', frozen));
    if (!own.inRecovery) this.#takeOver(own);
    const names = own.slots.map(({ name }) => name);
    this.#asMaster = own.inRecovery ? this.#asMaster.filter((name) => names.includes(name)) : names;
    if (own.major >= since.failoverSlots) {
      const keep = () => this.#keepAwaitedSlots(client, own, around, isMember);
      await this.#attempt('set synchronized_standby_slots', keep, undefined);
    }
    if (own.inRecovery && isMember) return this.#followMaster(client, own, around);
    if (own.inRecovery) {
      this.#keepCopies([]);
      await this.#drop(client, planWithoutCopies(own, this.#seen?.copied ?? []));
      this.#seen = null;
    }
    if (!around.usesLogical) return 'asleep';
    return !own.inRecovery && own.slots.some(({ failover }) => failover) ? 'busy' : 'idle';
  }

  /** Reports the slots of the former master that this one lacks. */
  #takeOver(own: LogicalPoll): void {
    if (this.#seen === null) return;
    const { master, slots } = this.#seen;
    this.#seen = null;
    this.#sessionOnMaster.end();
    this.#keepCopies([]);
    const present = persistentSlots(own).map(({ name }) => name);
    for (const { name, database } of slots)
      if (!present.includes(name))
        this.#options.note({ code: 'logical-slot-lost', details: { slot: name, database, master } });
  }

  async #keepAwaitedSlots(
    client: pg.Client,
    own: LogicalPoll,
    { nodes, syncMembers, syncNeeded, physical }: Surroundings,
    isMember: boolean,
  ): Promise<void> {
    const { logger, settings } = this.#options;
    const setting = await readAwaitedSlots(client, timeoutMs);
    const isOperators = isOperatorsSetting(setting);
    if (this.#isNews('operator', isOperators ? 'set' : ''))
      logger.warn(
        'synchronized_standby_slots was set by hand, so pgkeeper does not adjust it when a standby is lost',
      );
    if (isOperators && !isWorkersValue(setting)) return;
    const isNeeded =
      !own.lacks.includes('sync_replication_slots') || own.slots.some(({ failover }) => failover);
    const manages = isMember && isNeeded && !isOperators;
    const now = performance.now();
    const maxWaitMs = settings().keepaliveTimeMs * settings().keepaliveCount;
    this.#stalls = trackStalls(this.#stalls, own, now);
    const others = nodes.map(({ name }) => name).filter((name) => name !== settings().nodeName);
    const input = { own, others, syncMembers, syncNeeded, physical, stalls: this.#stalls, now, maxWaitMs };
    const wanted = manages ? awaitedSlots(input) : [];
    // An empty list ends the consumers' protection, so the last standby gets T to come back.
    const isAlone = !own.inRecovery && !others.some((name) => own.streams.has(name));
    this.#aloneSince = isAlone ? (this.#aloneSince ?? now) : null;
    // In strict mode the consumers wait as long as the commits do.
    const isStrict = [settings().syncMode, settings().zoneMode].includes('strict') && syncMembers.length > 0;
    const waits = isStrict || now - (this.#aloneSince ?? -Infinity) < maxWaitMs;
    if (manages && wanted.length === 0 && waits) return;
    const [from, to] = [setting.altered ?? [], wanted].map((names) => names.join(', '));
    // The reload may have been missed. It is repeated only once, because an error in a file would make it fail.
    const isPending = !isOperators && from === to && setting.names.join(', ') !== to;
    const repeats = this.#isNews('reload', isPending ? `to '${to}'` : '');
    if ((from === to && !repeats) || !this.#options.mayRun()) return;
    await writeAwaitedSlots(client, wanted, timeoutMs);
    if (from !== to) logger.info(`synchronized_standby_slots: changed from '${from}' to '${to}'`);
  }

  async #followMaster(client: pg.Client, own: LogicalPoll, around: Surroundings): Promise<Next> {
    const { mayRun, settings } = this.#options;
    const node = around.nodes.find(({ name }) => name === around.master);
    if (node === undefined || !mayRun()) return 'idle';
    const onMaster = <T>(work: (client: pg.Client, timeoutMs: number) => Promise<T>) =>
      this.#sessionOnMaster.run(wholeConninfo(node.conninfo), timeoutMs, (there) => work(there, timeoutMs));
    const master = await onMaster(pollLogicalSlots);
    const givenUp = await this.#options.givenUp();
    if (master.inRecovery) return 'busy';
    if (this.#seen !== null && this.#seen.master !== node.name) await this.#freeSlotSync(client);
    const known = this.#seen?.master === node.name ? this.#seen.copied : [];
    this.#seen = { master: node.name, slots: persistentSlots(master), copied: known };
    // The positions of a master from which this server does not stream may belong to another timeline.
    if (!master.streams.has(settings().nodeName) || !mayRun()) return 'busy';
    const plan = planLogicalSlots(own, master, { copied: known, asMaster: this.#asMaster, givenUp });
    this.#seen.copied = plan.known;
    this.#keepCopies(plan.copied.map(({ name }) => name));
    if (this.#isNews('clashing', plan.clashing.join(', ')))
      this.#options.logger.warn(
        `these logical slots of ${node.name} are not copied, because a different slot has that name on this standby: ${plan.clashing.join(', ')}; drop it here to get a copy`,
      );
    await this.#drop(client, plan.drops);
    if (mayRun()) this.#startCopying(plan);
    if (this.#isNews('left', plan.left.join(', ')))
      this.#options.note({
        code: 'logical-slot-left',
        details: { slots: plan.left.join(', '), master: node.name },
      });
    if (plan.needsSnapshot)
      await this.#attempt(`log a snapshot on ${node.name}`, () => onMaster(logStandbySnapshot), undefined);
    if (!around.usesLogical && master.slots.length === 0) return 'asleep';
    const isUnderWay = plan.needsSnapshot || plan.actions.some(({ kind }) => kind !== 'advance');
    return isUnderWay && this.#failing.size === 0 ? 'busy' : 'idle';
  }

  /** After a change of master, the slot sync worker may wait for the silent former one until TCP gives up. */
  async #freeSlotSync(client: pg.Client): Promise<void> {
    const { dataDirectory } = this.#options.settings();
    if (dataDirectory === null || !(await isSlotSyncWaiting(client, timeoutMs))) return;
    await endSlotSyncWorker(dataDirectory);
    this.#options.logger.info('restarting the slot sync worker, which may be waiting for the former master');
  }

  #startCopying({ actions }: LogicalPlan): void {
    for (const action of actions) {
      const { name } = action.slot;
      const copy = this.#copies.get(name) ?? new SlotCopy();
      this.#copies.set(name, copy);
      if (copy.isBusy) continue;
      const work = async () => {
        try {
          await copy.perform(this.#options.settings().ownConninfo, action);
          if (action.kind === 'finish')
            this.#options.logger.info(`logical slot ${name}: copied from the master`);
        } catch (error) {
          if (this.#copies.get(name) === copy) throw error;
        }
      };
      void this.#attempt(`copy the logical slot ${name}`, work, undefined);
    }
  }

  /** Ends the sessions of all other copies. */
  #keepCopies(names: readonly string[]): void {
    for (const [name, copy] of this.#copies) {
      if (names.includes(name)) continue;
      copy.end();
      this.#copies.delete(name);
    }
  }

  async #drop(client: pg.Client, drops: readonly Drop[]): Promise<void> {
    for (const { name, why } of drops)
      if (this.#options.mayRun() && (await dropOnStandby(client, name, timeoutMs)))
        this.#options.logger.info(`logical slot ${name}: dropped, because ${dropReasons[why]}`);
  }

  /** Logs a failure once, and then returns `otherwise`. A failure during an election is expected. */
  async #attempt<T>(what: string, work: () => Promise<T>, otherwise: T): Promise<T> {
    try {
      const result = await work();
      this.#failing.delete(what);
      this.#options.warnings.clear(what);
      return result;
    } catch (error) {
      if (this.#options.mayRun()) {
        this.#failing.add(what);
        this.#options.warnings.warn(what, `could not ${what}: ${messageOf(error)}`);
      }
      return otherwise;
    }
  }

  #isNews(subject: string, text: string): boolean {
    return this.#options.warnings.isNews(`logical slots: ${subject}`, text);
  }
}
