/**
 * A client that stays on one server and commits in one way, whenever that server is out of recovery. Unlike
 * `Writer`, it waits for every answer and keeps the errors, so it sees each refusal by the commit gate.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type pg from 'pg';
import { discardClient } from '../../src/postgres/client/connect.js';
import type { TestServer } from '../../src/testbed/server.js';
import { type Acknowledged, writesTable } from '../../src/testbed/writer.js';

export const commitKinds = ['plain', 'local', 'off', 'prepared', 'procedure'] as const;
export type CommitKind = (typeof commitKinds)[number];

const pauseMs = 20;
const retryMs = 100;
/** Above the ids of every `Writer`. */
let nextId = 1e12;

const insertOf = (id: number | string): string => `insert into ${writesTable} (id) values (${id})`;

/** The kind `procedure` needs this. */
export async function createCommitProcedure(master: TestServer): Promise<void> {
  await master.query(
    `create or replace procedure write_row(bigint) language plpgsql as 'begin ${insertOf('$1')}; commit; end'`,
  );
}

export class PinnedClient {
  readonly kind: CommitKind;
  readonly acknowledged: Acknowledged[] = [];
  /** The messages of the commits that the gate has refused. */
  readonly refusals: string[] = [];
  readonly #server: TestServer;
  #session: pg.Client | null = null;
  #preparedId: number | null = null;
  #isSending = true;
  #done: Promise<void> = Promise.resolve();

  constructor(server: TestServer, kind: CommitKind = 'plain') {
    this.#server = server;
    this.kind = kind;
  }

  /** Prepares the first transaction in advance, because a closed gate would refuse PREPARE TRANSACTION too. */
  async prepare(): Promise<void> {
    if (this.kind === 'prepared') await this.#prepare((sql) => this.#server.query(sql));
  }

  start(): void {
    this.#done = this.#run();
  }

  /** Sends no more commits, and waits for the last answer for `maxWaitMs` at most. */
  async stop(maxWaitMs = 0): Promise<void> {
    this.#isSending = false;
    const timer = setTimeout(() => this.#disconnect(), maxWaitMs);
    await this.#done;
    clearTimeout(timer);
  }

  #disconnect(): void {
    if (this.#session !== null) discardClient(this.#session);
    this.#session = null;
  }

  async #run(): Promise<void> {
    while (this.#isSending) {
      try {
        this.#session = await this.#server.connect();
        await this.#write(this.#session);
      } catch (error) {
        const { code, message } = error as pg.DatabaseError;
        if (code === '25006' && message.includes('commit gate')) this.refusals.push(message);
      }
      this.#disconnect();
      await delay(retryMs);
    }
  }

  async #write(session: pg.Client): Promise<void> {
    let serverStart: string | undefined;
    while (this.#isSending && serverStart === undefined) {
      const { rows } = await session.query<{ start: string }>(
        'select pg_postmaster_start_time()::text as start where not pg_is_in_recovery()',
      );
      serverStart = rows[0]?.start;
      if (serverStart === undefined) await delay(pauseMs);
    }
    if (this.kind === 'local' || this.kind === 'off')
      await session.query(`set synchronous_commit = ${this.kind}`);
    while (this.#isSending && serverStart !== undefined) {
      const { id, sql } = await this.#nextCommit(session);
      const sentAt = performance.now();
      await session.query(sql);
      this.acknowledged.push({ id, server: this.#server.name, serverStart, sentAt, at: performance.now() });
      await delay(pauseMs);
    }
  }

  async #nextCommit(session: pg.Client): Promise<{ readonly id: number; readonly sql: string }> {
    if (this.kind === 'prepared') {
      const id = this.#preparedId ?? (await this.#prepare((sql) => session.query(sql)));
      this.#preparedId = null;
      return { id, sql: `commit prepared '${id}'` };
    }
    const id = nextId++;
    return { id, sql: this.kind === 'procedure' ? `call write_row(${id})` : insertOf(id) };
  }

  async #prepare(query: (sql: string) => Promise<unknown>): Promise<number> {
    const id = nextId++;
    await query(`begin; ${insertOf(id)}; prepare transaction '${id}'`);
    this.#preparedId = id;
    return id;
  }
}
