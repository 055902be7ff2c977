/**
 * Drives a worker's vote session on a real server, one command at a time. Returns each reply or the session's
 * loss.
 */
import assert from 'node:assert/strict';
import type { Command, NoticeCheck } from '../../src/core/model/effects.js';
import type { Answer, KeeperEvent } from '../../src/core/model/events.js';
import { PostgresVoterSessions } from '../../src/postgres/voting/voter-sessions.js';

const timeoutMs = 20_000;

export class VoteSession {
  readonly #sessions: PostgresVoterSessions;
  readonly #events: KeeperEvent[] = [];
  #waiting: (() => void) | null = null;
  #id = 0;

  constructor(nodeName: string, leaseTtlMs = 10_000) {
    const options = {
      nodeName,
      ownConninfo: '',
      leaseTtlMs: () => leaseTtlMs,
      endsWithinRecord: () => false,
      connectTimeoutMs: () => timeoutMs,
      startupTimeoutMs: () => timeoutMs,
    };
    this.#sessions = new PostgresVoterSessions(options, (event) => {
      if (event.kind === 'statement-answered') return;
      this.#events.push(event);
      this.#waiting?.();
    });
  }

  async #next(): Promise<KeeperEvent> {
    for (;;) {
      const event = this.#events.shift();
      if (event !== undefined) return event;
      await new Promise<void>((resolve) => {
        this.#waiting = resolve;
      });
    }
  }

  /** Returns the event that reports the outcome of the connection attempt. */
  async open(conninfo: string, database = 'postgres'): Promise<KeeperEvent> {
    this.#sessions.open({ voter: 'n', conninfo, database, attempt: 1, witness: null });
    return this.#next();
  }

  async opened(conninfo: string, database = 'postgres'): Promise<this> {
    const event = await this.open(conninfo, database);
    assert.equal(event.kind, 'session-opened', event.kind === 'session-lost' ? event.detail : '');
    return this;
  }

  async ask(
    command: Command,
    noticeCheck: NoticeCheck = command.kind === 'renew' ? 'ask' : 'no',
    withinMs = timeoutMs,
  ): Promise<KeeperEvent> {
    this.#id += 1;
    this.#sessions.command('n', this.#id, command, withinMs, noticeCheck);
    return this.#next();
  }

  async answer(command: Command): Promise<Answer> {
    const event = await this.ask(command);
    assert.ok(event.kind === 'answer', event.kind === 'session-lost' ? event.detail : event.kind);
    return event.answer;
  }

  async isGranted(): Promise<boolean> {
    const answer = await this.answer({ kind: 'try-vote', nodes: [] });
    assert.equal(answer.kind, 'vote');
    return answer.kind === 'vote' && answer.granted;
  }

  end(): Promise<void> {
    return this.#sessions.end();
  }
}
