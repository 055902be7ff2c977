/** Asks every node what its worker has checked and applied, through the registered conninfos. */

import { hasFlushed } from '../../core/model/types.js';
import { readUntil } from '../../poll-until.js';
import { classifyFailure } from '../../postgres/client/failure.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { unavailableBy } from '../../postgres/client/optional-objects.js';
import {
  beginSetting,
  readServerFile,
  readStoredSettings,
} from '../../postgres/registry/cluster-settings.js';
import { parseReport, reportFileName, type SetReport } from '../../settings/cluster/report.js';
import { type HbaReport, hbaReportFileName } from '../../settings/hba/report.js';
import { CommandFailure, exitCodes, refused } from '../../terminal/exit-codes.js';
import { failureText } from '../connection/failure-text.js';
import type { Session } from '../connection/session.js';
import { sqlFailure } from '../connection/sql-failure.js';
import { strictWaitOf } from '../diagnosis/subjects/held-commits.js';
import {
  answerOf,
  type ClusterPoll,
  type NodePoll,
  pollCluster,
  serverPollTimeoutMs,
  workerStateOf,
} from '../polls/cluster-poll.js';
import { notOnStandby } from '../polls/on-master.js';
import type { Answered } from '../polls/server-poll.js';
import { mayHaveStartingWorker, pollAfterWorkerStart } from './starting-workers.js';

export interface NodeAnswer {
  readonly name: string;
  /** Why the node cannot take a change now. Null if it can. */
  readonly away: string | null;
  readonly poll: Answered | null;
  readonly report: SetReport | null;
  /** Read only for `pgkeeper hba`. */
  readonly hbaReport?: HbaReport | null;
}

export type ChangingCommand = 'set' | 'hba';

export interface Answers {
  readonly cluster: ClusterPoll;
  readonly nodes: readonly NodeAnswer[];
}

const pollMs = 400;
/** The master may be overloaded, and this change may be the remedy. */
const masterTimeoutMs = 20_000;
/** A healthy standby reconnects too, as when its worker gives it a slot just after `join`. */
const reconnectMs = 5000;

export class NodeAnswers {
  readonly #master: Session;
  readonly #command: ChangingCommand;
  readonly #sessions = new Map<string, KeptSession>();
  /** Commits have waited in strict mode during this command. Stays true when the change ends that wait. */
  #sawStrictWait = false;
  /** The standbys that did not stream at the last read. They have had their time to reconnect. */
  #disconnected: readonly string[] = [];

  constructor(master: Session, command: ChangingCommand) {
    this.#command = command;
    this.#master = master;
  }

  async read(withReplicas = false): Promise<Answers> {
    const cluster = await readUntil(
      { everyMs: pollMs, timeoutMs: reconnectMs },
      () => this.#poll(withReplicas),
      (found) => disconnectedIn(found).every((name) => this.#disconnected.includes(name)),
    );
    this.#disconnected = disconnectedIn(cluster);
    this.#sawStrictWait ||= strictWaitOf(cluster) !== null;
    const nodes = cluster.nodes.filter(({ voter }) => voter.kind === 'node');
    return { cluster, nodes: await Promise.all(nodes.map((node) => this.#answerOf(cluster, node))) };
  }

  /** Returns the first answers that are `done`, or the last ones when the time is up. */
  async until(timeoutMs: number, done: (answers: Answers) => boolean): Promise<Answers> {
    return readUntil({ everyMs: pollMs, timeoutMs }, () => this.read(), done);
  }

  end(): void {
    for (const session of this.#sessions.values()) session.end();
  }

  async #poll(withReplicas: boolean): Promise<ClusterPoll> {
    const cluster = await pollCluster(this.#master, null, withReplicas, { timeoutMs: masterTimeoutMs });
    if (cluster === null)
      throw refused('no node is registered', ['On the master: pgkeeper add-node NAME CONNINFO']);
    return cluster;
  }

  async #answerOf(cluster: ClusterPoll, node: NodePoll): Promise<NodeAnswer> {
    const { name, conninfo } = node.voter;
    if (node.poll.kind === 'silent')
      return {
        name,
        away: `cannot be reached (${failureText(node.poll.failure)})`,
        poll: null,
        report: null,
      };
    const session = this.#sessions.get(name) ?? new KeptSession(`pgkeeper ${this.#command}`);
    this.#sessions.set(name, session);
    try {
      const read = (file: string): Promise<string | null> =>
        session.run(
          conninfo,
          name === cluster.registry.master ? masterTimeoutMs : serverPollTimeoutMs,
          (client) => readServerFile(client, file),
        );
      return {
        name,
        away: whyAway(cluster, name, this.#sawStrictWait),
        poll: node.poll,
        report: parseReport(await read(reportFileName), name),
        hbaReport:
          this.#command === 'hba' ? parseReport<HbaReport>(await read(hbaReportFileName), name) : null,
      };
    } catch (error) {
      return {
        name,
        away: `cannot be asked (${failureText(classifyFailure(error))})`,
        poll: node.poll,
        report: null,
      };
    }
  }
}

/** Also explains a missing table or right. */
export async function withAnswers<T>(
  session: Session,
  command: ChangingCommand,
  work: (answers: NodeAnswers) => Promise<T>,
): Promise<T> {
  const answers = new NodeAnswers(session, command);
  try {
    return await work(answers);
  } catch (error) {
    if (error instanceof CommandFailure) throw error;
    if (!['42P01', '42501'].includes(String((error as { code?: unknown }).code))) throw sqlFailure(error);
    const table = command === 'set' ? 'pgkeeper.settings' : 'pgkeeper.hba';
    throw new CommandFailure(exitCodes.failed, unavailableBy(error, table).message);
  } finally {
    answers.end();
  }
}

/** Each message once, with the nodes that gave it. */
export function byMessage(
  nodes: readonly NodeAnswer[],
  messagesOf: (node: NodeAnswer) => readonly string[],
): readonly string[] {
  const names = new Map<string, string[]>();
  for (const node of nodes)
    for (const message of messagesOf(node)) names.set(message, [...(names.get(message) ?? []), node.name]);
  return [...names].map(([message, all]) => `on ${all.join(', ')}: ${message}`);
}

const notStreaming = 'does not stream from the master';

/** The standbys that are away only because they do not stream. */
function disconnectedIn(cluster: ClusterPoll): readonly string[] {
  return cluster.nodes
    .filter(({ voter, poll }) => voter.kind === 'node' && poll.kind === 'answered')
    .map(({ voter }) => voter.name)
    .filter((name) => whyAway(cluster, name, false)?.startsWith(notStreaming));
}

function whyAway(cluster: ClusterPoll, name: string, sawStrictWait: boolean): string | null {
  const state = workerStateOf(cluster, name);
  if (state === null) return 'has no running worker';
  if (!state.isCalm || state.role === 'replica') return `is in the state ${state.text}`;
  const { master } = cluster.registry;
  const source = answerOf(cluster, master)?.observation;
  if (source === undefined || name === master) return null;
  const sender = source.replication.find((row) => row.name === name);
  const error = answerOf(cluster, name)?.streamingError;
  if (sender === undefined) return `${notStreaming}${error ? ` (${error})` : ''}`;
  // The change may be the one that ends the wait, so the standby that causes it must not hold the change up.
  const isAwaited = sawStrictWait && !hasFlushed(sender, source.received);
  return isAwaited ? 'has not received all WAL of the master' : null;
}

/** Refuses a standby, and a second command at the same time. Waits for a worker that has just been started. */
export async function beginChange(
  session: Session,
  cluster: ClusterPoll,
  command: ChangingCommand | 'upgrade' | 'proxy-config',
): Promise<void> {
  const { client } = session;
  if ((await readStoredSettings(client)).replayedUntil !== null) throw notOnStandby(cluster, command);
  if (!(await beginSetting(client)))
    throw refused('another pgkeeper set, hba or upgrade is running', ['Try again when it has ended.']);
  if (mayHaveStartingWorker(cluster)) await pollAfterWorkerStart(() => pollCluster(session));
}
