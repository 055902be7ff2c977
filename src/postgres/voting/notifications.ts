/**
 * LISTENs on the current master through pg-listen. A notification is only a hint that brings the next poll
 * forward, so a subscriber is cheap to discard. There is one per master. Any error drops it, and a new one is
 * made after a pause.
 *
 * pg-listen's own reconnection is not enough. It gives up after 3 s, never notices a hung server, and
 * receives nothing after it has reconnected to a standby.
 */
import type pg from 'pg';
import pgListen from 'pg-listen';
import type { Emit, Notifications } from '../../ports.js';
import { queryWithTimeout, resolveClientConfig } from '../client/connect.js';
import { withoutLimits } from '../client/session-settings.js';

const channel = 'pgkeeper';
/** Retrying a dead master at this interval is cheap. A master that comes back is listened to within it. */
const retryPauseMs = 1000;
/** Lets a new master finish its promotion first, because each listener starts a process there. */
const newMasterPauseMs = 250;

/** The polls make up for a dead subscriber, and replacing a slow one would cost a busy server two logins. */
const checkEveryMs = 30_000;
const timeoutMs = 15_000;

type Subscriber = ReturnType<typeof pgListen.default>;

export class PostgresNotifications implements Notifications {
  readonly #ownConninfo: string;
  readonly #timeoutMs: () => number;
  readonly #emit: Emit;
  readonly #onPayload: (payload: string) => void;
  #target: string | null = null;
  #subscriber: Subscriber | null = null;
  #timer: NodeJS.Timeout | null = null;
  #generation = 0;
  #isHintDue = false;

  constructor(
    ownConninfo: string,
    timeoutMs: () => number,
    emit: Emit,
    onPayload: (payload: string) => void = () => undefined,
  ) {
    this.#onPayload = onPayload;
    this.#ownConninfo = ownConninfo;
    this.#timeoutMs = timeoutMs;
    this.#emit = emit;
  }

  listen(voter: string | null, conninfo: string | null): void {
    const isFirst = this.#generation === 0;
    this.#target = voter === null ? null : (conninfo ?? this.#ownConninfo);
    this.#restart(isFirst ? 0 : newMasterPauseMs);
  }

  #restart(pauseMs: number): void {
    this.#drop();
    if (this.#target === null) return;
    const generation = ++this.#generation;
    this.#timer = setTimeout(() => {
      this.#subscribe(generation).catch(() => {
        if (generation === this.#generation) this.#restart(retryPauseMs);
      });
    }, pauseMs);
  }

  async #subscribe(generation: number): Promise<void> {
    if (this.#target === null) return;
    const options = {
      applicationName: 'pgkeeper listen',
      connectTimeoutMs: this.#timeoutMs(),
      startupTimeoutMs: timeoutMs,
    };
    const config = await resolveClientConfig(this.#target, options, refuseStandby);
    if (generation !== this.#generation) return;
    const subscriber = pgListen.default(
      { ...config, options: withoutLimits(config.options), query_timeout: timeoutMs },
      {
        parse: (payload: string) => payload,
        // pg-listen must not retry: each try starts a process on a server that may be shutting down.
        retryLimit: 1,
        paranoidChecking: checkEveryMs,
      },
    );
    this.#subscriber = subscriber;
    subscriber.events.on('error', () => {
      if (generation === this.#generation) this.#restart(retryPauseMs);
    });
    subscriber.events.on('connected', () => this.#emit({ kind: 'hint' }));
    subscriber.notifications.on(channel, (payload: string) => {
      this.#onPayload(payload);
      this.#hintSoon();
    });
    await subscriber.connect();
    if (generation !== this.#generation) return;
    await subscriber.listenTo(channel);
    this.#emit({ kind: 'hint' });
  }

  /** Any role can send thousands of notifications at once, which would overflow the worker's mailbox. */
  #hintSoon(): void {
    if (this.#isHintDue) return;
    this.#isHintDue = true;
    setImmediate(() => {
      this.#isHintDue = false;
      this.#emit({ kind: 'hint' });
    });
  }

  /** close() may block on a hung server, so it is not awaited and its errors are ignored. */
  #drop(): void {
    this.#generation += 1;
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#timer = null;
    const subscriber = this.#subscriber;
    this.#subscriber = null;
    if (subscriber === null) return;
    subscriber.events.on('error', () => undefined);
    subscriber.close().catch(() => undefined);
  }

  async end(): Promise<void> {
    this.#target = null;
    this.#drop();
  }
}

/**
 * A standby rejects LISTEN and logs an error each time. The target can still be a standby during its
 * election.
 */
async function refuseStandby(client: pg.Client): Promise<void> {
  const { rows } = await queryWithTimeout(client, 'select pg_is_in_recovery() as standby', [], timeoutMs);
  if (rows[0]?.standby !== false) throw new Error('not a master yet');
}
