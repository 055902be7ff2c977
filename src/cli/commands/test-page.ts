/** `pgkeeper test-page`: lets the worker of every node and replica call its event_command, and reports each result. */

import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { failureText } from '../../cluster/connection/failure-text.js';
import { connect, type Session } from '../../cluster/connection/session.js';
import {
  type ClusterPoll,
  type NodePoll,
  pollWithReplicas,
  settingsOfNode,
  workerStateOf,
} from '../../cluster/polls/cluster-poll.js';
import { answerWithinMs, Nodes, newToken } from '../../cluster/requests/node-sessions.js';
import { pollAfterWorkerStart } from '../../cluster/requests/starting-workers.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { inquiryMark, mayRestartSql } from '../../postgres/reports/restart-request.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { print, printJson } from '../../terminal/output.js';
import { maskedMessageOf } from '../../text/error-text.js';

export interface TestPageOptions extends ConnectionOptions {
  readonly json?: boolean;
}

export async function runTestPage(options: TestPageOptions): Promise<ExitCode> {
  const session = await connect(conninfoOf(options));
  try {
    const cluster = await pollAfterWorkerStart(() => pollWithReplicas(session));
    if (cluster === null) throw refused('no node is registered', ['Set up the master first: pgkeeper init']);
    const { rows } = await queryWithTimeout(
      session.client,
      `select where ${mayRestartSql('current_user')}`,
      [],
      3000,
    );
    if (rows.length === 0)
      throw refused('this role may not send a test alert', [
        "Connect as a superuser or as the workers' role.",
      ]);
    const servers = [
      ...cluster.nodes.filter(({ voter }) => voter.kind === 'node'),
      ...(cluster.replicas ?? []),
    ];
    const nodes = await Promise.all(
      servers.map(async (server) => {
        const error = await errorOn(cluster, server, session);
        return { name: server.voter.name, sent: error === null, error };
      }),
    );
    const ok = nodes.every(({ sent }) => sent);
    if (options.json === true) printJson({ ok, nodes });
    else {
      for (const { name, error } of nodes)
        print(`${name}: ${error === null ? 'sent' : `not sent: ${error}`}`);
      if (ok) print('Check that you have received one alert from each node.');
    }
    return ok ? exitCodes.done : exitCodes.failed;
  } finally {
    await session.client.end().catch(() => undefined);
  }
}

/** Null if that server's event_command has succeeded. */
async function errorOn(
  cluster: ClusterPoll,
  { voter, poll }: NodePoll,
  session: Session,
): Promise<string | null> {
  const { name } = voter;
  if (poll.kind === 'silent') return `its server cannot be reached: ${failureText(poll.failure)}`;
  if (workerStateOf(cluster, name) === null) return 'its worker does not run';
  const withinMs = answerWithinMs + (settingsOfNode(poll, name).settings?.commandTimeoutMs ?? 0);
  const nodes = new Nodes(new Map([[name, name === cluster.asked ? session.conninfo : voter.conninfo]]));
  try {
    const answer = await nodes.probe(name, 'test-page', inquiryMark + newToken(), withinMs);
    if (answer === null) return 'its worker did not answer';
    return answer.verdict === 'ready' ? null : answer.detail;
  } catch (error) {
    return maskedMessageOf(error);
  }
}
