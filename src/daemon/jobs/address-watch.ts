/**
 * Carries out `pgkeeper set-address` on this host. The worker verifies each new address, and uses it while it has
 * no master. The master's worker records the addresses in the registry. Each is then removed from the file.
 */
import type pg from 'pg';
import type { Note } from '../../core/model/reasons.js';
import type { Registry } from '../../core/model/types.js';
import type { NodeView } from '../../core/node-view.js';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { formatAddressNotice, proveAddress, readServerState } from '../../postgres/reports/address-proof.js';
import { isMembershipSettled, recordAddresses } from '../../postgres/upkeep/addresses.js';
import {
  type AddressChange,
  appliesTo,
  changesInUse,
  isOpen,
  isSameAddress,
  serversOf,
  useChanges,
} from '../../postgres/voting/new-addresses.js';
import { type GivenChange, readGivenChanges, writeGivenChanges } from '../../process/address-file.js';
import { runningPostmaster } from '../../process/postmaster.js';
import { maskedMessageOf } from '../../text/error-text.js';
import { parseState } from '../../text/worker-state.js';

const timeoutMs = 3000;
/** An address that could not be verified for this long is dropped. A server may turn up there much later. */
const maxWaitMs = 86_400_000;

export interface AddressWatchOptions {
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  readonly view: () => Pick<NodeView, 'state' | 'leaseLeftMs' | 'hasPermit' | 'isPaused' | 'server'>;
  /** Starts the worker's loop anew. The core reads a cluster state only once per version. */
  readonly startOver: () => void;
  readonly startAsStandby: () => Promise<void>;
  readonly restartServer: () => Promise<void>;
  readonly note: (note: Note) => void;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
  readonly warnings: Warnings;
}

export class AddressWatch {
  readonly #options: AddressWatchOptions;
  readonly #session: KeptSession;
  #restartedFor = '';
  #hasEnded = false;

  constructor(options: AddressWatchOptions) {
    this.#options = options;
    this.#session = new KeptSession(formatAddressNotice(options.nodeName));
  }

  async run(): Promise<void> {
    await this.#round().catch((error: unknown) =>
      this.#warn('', `cannot use the addresses of pgkeeper set-address yet: ${maskedMessageOf(error)}`),
    );
  }

  stop(): void {
    this.#hasEnded = true;
    this.#session.end();
  }

  async #round(): Promise<void> {
    const { dataDirectory, ownConninfo, view } = this.#options;
    // A fault of the disk is reported elsewhere.
    const given = await readGivenChanges(dataDirectory).catch(() => null);
    if (given === null || given.length + changesInUse().length === 0) return this.#session.end();
    // In a pause, the core does not start a master that was fenced for lack of a majority.
    const { state, isPaused, server } = view();
    if (
      isPaused &&
      parseState(state).name === 'fenced' &&
      server === null &&
      (await runningPostmaster(dataDirectory)) === null
    )
      await this.#options.startAsStandby();
    await this.#session.run(ownConninfo, timeoutMs, (client) => this.#work(client, given));
  }

  async #work(client: pg.Client, given: readonly GivenChange[]): Promise<void> {
    const { nodeName, view, logger } = this.#options;
    const { registry, run } = await readServerState(client, undefined);
    if (registry === null) return;
    const open = await this.#prune(given, registry);
    const stillUsed = changesInUse().filter((one) => isOpen(one, registry));
    const kept = stillUsed.filter((one) => open.some((other) => isSameChange(one, other)));
    useChanges(stillUsed);
    if (kept.length < stillUsed.length) return this.#startOver(kept);
    const isMaster = (): boolean => parseState(view().state).role === 'master' && view().leaseLeftMs > 0;
    if (isMaster() && kept.length > 0) return this.#record(client, kept, true);
    // A restart would end the permit on which a master without its lease runs.
    if (!isMaster() && view().hasPermit !== true && (await this.#restartsServer(client, open))) return;
    const waiting = open.filter(({ name }) => !kept.some((one) => one.name === name));
    const proven = (await Promise.all(waiting.map((one) => this.#prove(one, registry, run)))).flat();
    if (proven.length === 0 || this.#hasEnded) return;
    // A running cluster can spare one voter at a time.
    if (isMaster())
      return isMembershipSettled(registry) ? this.#record(client, proven.slice(0, 1), false) : undefined;
    const state = parseState(view().state);
    if (state.isChanging || state.name === 'standby:connected' || state.name === 'replica:streaming') return;
    // As master, this node would point its standbys at its old address.
    const isOwn = ({ name }: AddressChange): boolean => name === nodeName;
    if (waiting.some(isOwn) && !proven.some(isOwn)) return;
    logger.info(`verified the new address of ${proven.map(({ name }) => name).join(', ')}; connecting there`);
    this.#startOver([...kept, ...proven]);
  }

  /** Returns the changes that are still to be made, and removes the others from the file. */
  async #prune(given: readonly GivenChange[], registry: Registry): Promise<readonly GivenChange[]> {
    const { dataDirectory, logger } = this.#options;
    const isTooOld = (one: GivenChange): boolean =>
      Date.now() - one.givenAt > maxWaitMs && !changesInUse().some((used) => isSameChange(used, one));
    const unrecorded = given.filter((one) => isOpen(one, registry));
    for (const { name } of unrecorded.filter(isTooOld))
      logger.warn(`gave up the new address of ${name} after a day; to try again, run pgkeeper set-address`);
    const open = unrecorded.filter((one) => !isTooOld(one));
    // The command may have written the file meanwhile.
    const isUnchanged = async () =>
      JSON.stringify(await readGivenChanges(dataDirectory)) === JSON.stringify(given);
    if (open.length < given.length && (await isUnchanged())) await writeGivenChanges(dataDirectory, open);
    return open;
  }

  /** The command has corrected listen_addresses, which takes a restart. */
  async #restartsServer(client: pg.Client, open: readonly GivenChange[]): Promise<boolean> {
    const own = JSON.stringify(open.filter(({ name }) => name === this.#options.nodeName));
    if (own === '[]' || own === this.#restartedFor) return false;
    const sql = `select from pg_settings where name = 'listen_addresses' and pending_restart`;
    if ((await queryWithTimeout(client, sql, [], timeoutMs)).rows.length === 0 || this.#hasEnded)
      return false;
    this.#restartedFor = own;
    this.#options.logger.info(
      'restarting the local PostgreSQL server, so that it listens at its new address',
    );
    await this.#options.restartServer();
    return true;
  }

  async #prove(change: AddressChange, registry: Registry, run: string): Promise<readonly AddressChange[]> {
    const server = serversOf(registry).find((one) => appliesTo(change, one));
    if (server === undefined) return [];
    const proof = await proveAddress(
      registry,
      server,
      [change],
      change.name === this.#options.nodeName ? run : null,
    );
    if (proof.kind === 'proven') return [{ ...change, witnessAddress: proof.sight.address }];
    this.#warn(change.name, `not using the new address of ${change.name} yet: ${proof.why}`);
    return [];
  }

  async #record(client: pg.Client, changes: readonly AddressChange[], withVoters: boolean): Promise<void> {
    await recordAddresses(client, changes, withVoters);
    for (const { name, to } of changes)
      this.#options.note({
        code: 'address-changed',
        details: { server: name, address: `${to.hostaddr ?? to.host}:${to.port}` },
      });
  }

  #startOver(changes: readonly AddressChange[]): void {
    if (this.#hasEnded) return;
    useChanges(changes);
    this.#options.startOver();
  }

  #warn(subject: string, text: string): void {
    this.#options.warnings.warn(`address ${subject}`, text);
  }
}

function isSameChange(a: AddressChange, b: AddressChange): boolean {
  return a.name === b.name && isSameAddress(a.from, b.from) && isSameAddress(a.to, b.to);
}
