/** Waits until the nodes can log in to each other after ALTER ROLE, and finds the servers that have not got it yet. */
import { failureText } from '../../../cluster/connection/failure-text.js';
import { withSession } from '../../../cluster/connection/session.js';
import {
  overrideFindings,
  passwordReportOf,
  serversWithRole,
} from '../../../cluster/diagnosis/subjects/password.js';
import {
  answered,
  type ClusterPoll,
  type NodePoll,
  pollWithReplicas,
  workerStateOf,
} from '../../../cluster/polls/cluster-poll.js';
import { pollReplicationLogins, type Refusal } from '../../../cluster/polls/following-probe.js';
import { withKeywords } from '../../../core/formats/conninfo.js';
import { readUntil } from '../../../poll-until.js';
import { type PreparedPassword, sharesPassword, tryLogin } from '../../../process/password-change.js';
import { CommandFailure, exitCodes, refused } from '../../../terminal/exit-codes.js';
import { messageOf } from '../../../text/error-text.js';
import { type Local, repeatHint } from './role.js';

export const pollMs = 500;
/** The workers need a few rounds to follow, however short --timeout is. */
const minVerifyMs = 10_000;

export interface Progress {
  readonly cluster: ClusterPoll;
  /** The servers that do not accept the new password yet. */
  readonly waiting: readonly string[];
}

export async function pollAs(login: string): Promise<ClusterPoll> {
  const cluster = await withSession(login, pollWithReplicas);
  if (cluster === null) throw refused('no node is registered', ['Run pgkeeper init first.']);
  return cluster;
}

export function refusalText({ from, to, reason }: Pick<Refusal, 'from' | 'to' | 'reason'>): string {
  return `${from} cannot open a replication connection to ${to}: ${reason}`;
}

/** `knownFaults` were there before the change, so they do not fail it. */
export async function verifyChange(
  local: Local,
  prepared: PreparedPassword,
  timeoutMs: number,
  knownFaults: readonly string[],
): Promise<Progress> {
  const deadline = performance.now() + timeoutMs;
  const inspect = async (): Promise<Progress | string[]> => {
    const cluster = await readUntil(
      { timeoutMs: deadline - performance.now(), everyMs: pollMs },
      () => pollAs(withKeywords(local.login, { password: prepared.next })),
      (poll) => serversWithRole(poll).every((server) => answered(server)?.passwordChange === null),
    );
    const faults = [
      ...cluster.nodes.flatMap((node) => nodeFault(cluster, node) ?? []),
      ...overrideFindings(cluster, local, prepared.next).map(({ sentence }) => sentence),
      ...(await pollReplicationLogins(cluster)).map(refusalText).filter((one) => !knownFaults.includes(one)),
    ];
    return faults.length > 0 ? faults : { cluster, waiting: await namesWaiting(cluster, local, prepared) };
  };
  const outcome = await readUntil(
    { timeoutMs: Math.max(timeoutMs, minVerifyMs), everyMs: pollMs },
    () => inspect().catch((error: unknown) => [messageOf(error)]),
    (one) => !Array.isArray(one),
  );
  if (!Array.isArray(outcome)) return outcome;
  throw new CommandFailure(
    exitCodes.timeout,
    'the role was changed, but not all logins of the nodes are verified',
    [...outcome, 'pgkeeper check shows how to correct a login.', repeatHint],
  );
}

function nodeFault(cluster: ClusterPoll, node: NodePoll): string | null {
  const {
    voter: { name, kind },
    poll,
  } = node;
  if (kind === 'witness') return null;
  if (poll.kind === 'silent') return `${name}: ${failureText(poll.failure)}`;
  if (workerStateOf(cluster, name) === null) return `${name} has no running worker`;
  // Where no server asks for a password, no worker notices the change.
  const isNoticed = cluster.nodes.some(
    (one) => passwordReportOf(one)?.isApplied !== false && one.voter.kind === 'node',
  );
  return isNoticed && passwordReportOf(node)?.isApplied === false
    ? `the worker of ${name} has not logged in with the new password; run pgkeeper password prepare there again`
    : null;
}

async function namesWaiting(
  { nodes, replicas = [] }: ClusterPoll,
  { login }: Local,
  prepared: PreparedPassword,
): Promise<readonly string[]> {
  const servers = [...nodes, ...replicas]
    .map(({ voter }) => voter)
    .filter(({ conninfo }) => sharesPassword(conninfo, login, prepared));
  const accepts = await Promise.all(servers.map(({ conninfo }) => tryLogin(conninfo, prepared.next)));
  return servers.filter((_, i) => accepts[i] !== true).map(({ name }) => name);
}
