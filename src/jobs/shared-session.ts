/**
 * One session that several jobs use in turn, because each session occupies a connection slot. A job that hangs
 * keeps that session, and the others use a spare one until it is back.
 */
import { KeptSession } from '../postgres/client/kept-session.js';

/** The next use begins after this time, even if the last one has not ended. */
const maxWaitMs = 1000;

export class SharedSession {
  readonly #applicationName: string;
  /** The first one is kept. The others are spares. */
  readonly #sessions: KeptSession[] = [];
  readonly #inUse = new Set<KeptSession>();
  #lastTurn: Promise<void> = Promise.resolve();
  #ends = 0;

  constructor(applicationName: string) {
    this.#applicationName = applicationName;
  }

  async use<T>(work: (session: KeptSession, isSpare: boolean) => Promise<T>): Promise<T> {
    const before = this.#lastTurn;
    let endTurn = (): void => undefined;
    this.#lastTurn = new Promise((resolve) => {
      endTurn = resolve;
    });
    await before;
    const timer = setTimeout(endTurn, maxWaitMs);
    const [session, ends] = [this.#take(), this.#ends];
    try {
      return await work(session, session !== this.#sessions[0]);
    } finally {
      // `end` cannot end a session that is still being opened.
      if (ends !== this.#ends) session.end();
      this.#giveBack(session);
      clearTimeout(timer);
      endTurn();
    }
  }

  end(): void {
    this.#ends += 1;
    for (const session of this.#sessions) session.end();
  }

  #take(): KeptSession {
    let session = this.#sessions.find((one) => !this.#inUse.has(one));
    if (session === undefined) {
      session = new KeptSession(this.#applicationName);
      this.#sessions.push(session);
    }
    this.#inUse.add(session);
    return session;
  }

  #giveBack(session: KeptSession): void {
    this.#inUse.delete(session);
    const [first, ...spares] = this.#sessions;
    if (first !== undefined && this.#inUse.has(first)) return;
    for (const spare of spares) if (!this.#inUse.has(spare)) spare.end();
  }
}
