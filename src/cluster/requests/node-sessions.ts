/** The connections of a restart or a stop. Every server goes down at some point, so none of them is relied on. */

import { randomBytes } from 'node:crypto';
import type pg from 'pg';
import { pollUntil } from '../../poll-until.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { withReusedClient } from '../../postgres/client/reused-sessions.js';
import { type RestartAnswer, readAnswer, sendRequest } from '../../postgres/reports/restart-request.js';
import { restartLockClass } from '../../postgres/voting/operator-lock.js';
import { refused } from '../../terminal/exit-codes.js';
import { type ClusterPoll, pollCluster } from '../polls/cluster-poll.js';

const timeoutMs = 3000;
const options = { applicationName: 'pgkeeper', connectTimeoutMs: timeoutMs };
/** A worker looks for requests at least every 3 s, unless its upkeep is busy. */
export const answerWithinMs = 10_000;
const answerPollMs = 100;

export const newToken = (): string => randomBytes(8).toString('hex');

export class Nodes {
  readonly #conninfos: ReadonlyMap<string, string>;
  readonly #lock = new KeptSession('pgkeeper');

  /** `conninfos` has the operator's login on each running node, by node name. */
  constructor(conninfos: ReadonlyMap<string, string>) {
    this.#conninfos = conninfos;
  }

  get conninfos(): readonly string[] {
    return [...this.#conninfos.values()];
  }

  conninfoOf(name: string): string {
    const conninfo = this.#conninfos.get(name);
    if (conninfo === undefined) throw new Error(`no connection to ${name}`);
    return conninfo;
  }

  /** Runs `work` on a new session. */
  on<T>(name: string, work: (client: pg.Client) => Promise<T>): Promise<T> {
    return withClient(this.conninfoOf(name), options, work);
  }

  /**
   * Polls the cluster through the first node that answers. Also returns the answer to a request. A worker
   * shows a refusal only on its local server, so the requested node is tried first.
   */
  async poll(request?: {
    readonly node: string;
    readonly token: string;
  }): Promise<{ cluster: ClusterPoll | null; answer: RestartAnswer | null }> {
    const isAsked = (name: string) => Number(name === request?.node);
    for (const [, conninfo] of [...this.#conninfos].sort(([a], [b]) => isAsked(b) - isAsked(a))) {
      const found = await withReusedClient(conninfo, options, async (client) => ({
        answer: request === undefined ? null : await readAnswer(client, request.token),
        cluster: await pollCluster({ client, conninfo }),
      })).catch(() => null);
      if (found !== null) return found;
    }
    return { cluster: null, answer: null };
  }

  /** Asks whether the node's worker takes requests for a restart or a stop, or asks it for a test page. Null if it does not answer. */
  probe(
    name: string,
    kind: 'probe' | 'probe-stop' | 'test-page' = 'probe',
    token = newToken(),
    withinMs = answerWithinMs,
  ): Promise<RestartAnswer | null> {
    return this.on(name, async (client) => {
      await sendRequest(client, { kind, token });
      return await pollUntil({ everyMs: answerPollMs, timeoutMs: withinMs }, () => readAnswer(client, token));
    });
  }

  /**
   * Keeps two commands from stopping two nodes at once. The lock is on the master and ends with its restart,
   * so it is taken again before each step.
   */
  async lock(master: string): Promise<void> {
    const sql = `select pg_try_advisory_lock(${restartLockClass}, 0) as locked`;
    const { rows } = await this.#lock.run(this.conninfoOf(master), timeoutMs, (client) =>
      queryWithTimeout(client, sql, [], timeoutMs),
    );
    if (rows[0]?.locked !== true) throw refused('another pgkeeper restart is running in this cluster');
  }

  end(): void {
    this.#lock.end();
  }
}
