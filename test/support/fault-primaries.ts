/** Asks every node for /primary again and again, to find two that say 200 together. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Address, exchange, requestText } from './http-client.js';
import { assertSafe } from './safety.js';

/** A 200. The node was primary at some moment between the two times. */
export interface PrimaryAnswer {
  readonly node: string;
  readonly epoch: number;
  readonly sentAt: number;
  readonly answeredAt: number;
}

const pauseMs = 20;

export class PrimaryProbe {
  readonly answers: PrimaryAnswer[] = [];
  #stopped = false;

  start(node: string, address: Address): void {
    void this.#ask(node, address);
  }

  stop(): void {
    this.#stopped = true;
  }

  async #ask(node: string, address: Address): Promise<void> {
    while (!this.#stopped) {
      const sentAt = performance.now();
      const { status, body } = await exchange(address, requestText('/primary?permit=1'), 2000);
      const epoch = /"epoch": ?(\d+)/.exec(body)?.[1];
      if (status === 200 && epoch !== undefined)
        this.answers.push({ node, epoch: Number(epoch), sentAt, answeredAt: performance.now() });
      await delay(pauseMs);
    }
  }
}

/**
 * Requests that overlap in time prove nothing, because the role may have moved between their moments. A 200 is
 * a violation if it was asked for after another node had answered 200 in the same epoch or a newer one.
 */
export function assertOnePrimary(answers: readonly PrimaryAnswer[]): void {
  const firsts = new Map<string, PrimaryAnswer>();
  for (const answer of answers.toSorted((a, b) => b.answeredAt - a.answeredAt))
    firsts.set(`${answer.epoch} ${answer.node}`, answer);
  for (const first of firsts.values()) {
    const late = answers.find(
      ({ node, epoch, sentAt }) => node !== first.node && epoch <= first.epoch && sentAt > first.answeredAt,
    );
    assertSafe(
      late === undefined,
      `${late?.node} answered /primary with 200 in epoch ${late?.epoch}, after ${first.node} had in epoch ${first.epoch}`,
    );
  }
}
