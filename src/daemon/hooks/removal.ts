/**
 * Tells whether an operator has removed this server from the cluster, which must raise no alert. The cluster state looks
 * the same after a forced failover or an edit by hand. Only del_node and del_replica leave an event.
 */
import type { Removal } from '../../http/route.js';
import { queryWithTimeout, withClient } from '../../postgres/client/connect.js';
import type { Worker } from '../../worker/worker.js';

const timeoutMs = 2000;
const session = { applicationName: 'pgkeeper', connectTimeoutMs: timeoutMs };

const isWantedSql = `select code like '%-removed' as "isWanted" from pgkeeper.events
  where code in ('node-added', 'node-removed', 'replica-added', 'replica-removed') and node = $1 order by id desc limit 1`;

export class RemovalWatch {
  readonly #worker: () => Worker;
  readonly #ownConninfo: () => string;
  #known: Removal | null = null;
  #asking: Promise<void> | null = null;

  constructor(worker: () => Worker, ownConninfo: () => string) {
    this.#worker = worker;
    this.#ownConninfo = ownConninfo;
  }

  /** Call it at each decision, so that a server that was added again starts afresh. */
  review(): void {
    if (this.#known !== null && !this.#isOutside()) this.#known = null;
  }

  /** Null for a member of the cluster, and for a server that is not known to have been one. It never rejects. */
  async read(): Promise<Removal | null> {
    if (this.#known !== 'wanted' && this.#isOutside()) {
      this.#asking ??= this.#ask();
      await this.#asking;
    }
    this.review();
    return this.#known;
  }

  /** The last result, for a caller that cannot wait. The next call gets a newer one. */
  peek(): Removal | null {
    void this.read();
    return this.#known;
  }

  #isOutside(): boolean {
    const worker = this.#worker();
    const { name, isNonVoting } = worker.view();
    // Until it is idle, it may be the one voter that can send the cluster's alerts, or have a writable server to fence.
    if (isNonVoting === true || !worker.isIdle()) return false;
    return worker.isNode() === false || worker.registry?.nodes.every((node) => node.name !== name) === true;
  }

  /** The local server may lack the event, and the master may refuse this host by now. An event that cannot be read silences nothing. */
  async #ask(): Promise<void> {
    const worker = this.#worker();
    const { name, master } = worker.view();
    const hasLeft = worker.isNode() === false;
    const conninfos = [this.#ownConninfo(), worker.conninfoOf(master ?? '') ?? []].flat();
    const answers = await Promise.all(
      conninfos.map((conninfo) =>
        withClient(conninfo, session, (client) =>
          queryWithTimeout(client, isWantedSql, [name], timeoutMs),
        ).catch(() => null),
      ),
    );
    const isWanted = answers.some((answer) => answer?.rows[0]?.isWanted === true);
    this.#known = isWanted ? 'wanted' : hasLeft ? 'unwanted' : null;
    this.#asking = null;
  }
}
