/** The steps that `set` and `hba` share: every worker validates a change before it is stored. */

import { randomUUID } from 'node:crypto';
import { type Changes, storeValidationRequest } from '../../postgres/registry/cluster-settings.js';
import { type ExitCode, exitCodes } from '../../terminal/exit-codes.js';
import { refusal } from '../../terminal/refusals.js';
import { formatDuration } from '../../text/duration.js';
import type { Session } from '../connection/session.js';
import type { Answers, NodeAnswer, NodeAnswers } from './node-answers.js';

/** A change needs the master's worker. `whyAllNodes` is the reason, if it needs every node. */
export function refuseAbsentNodes(
  { cluster, nodes }: Answers,
  subject: string,
  whyAllNodes: string | null = null,
): void {
  const problems = nodes.flatMap(({ name, away }) => {
    if (away === null) return [];
    if (name === cluster.registry.master)
      return [`the master ${name} ${away}, and its worker must check ${subject}`];
    return whyAllNodes === null ? [] : [`${name} ${away}; ${whyAllNodes}`];
  });
  if (problems.length > 0) throw refusal(exitCodes.refused, problems);
}

export interface Validation {
  readonly master: Session;
  readonly answers: NodeAnswers;
  readonly changes: Changes;
  readonly timeoutMs: number;
  /** What is validated, and the likely cause of a worker's silence. Both are for messages. */
  readonly subject: string;
  readonly whySilent: string;
  readonly hasAnswered: (node: NodeAnswer, id: string) => boolean;
  /** Throws if a worker objects. */
  readonly refuseObjections: (found: Answers, id: string) => void;
}

export async function validateOnNodes(validation: Validation): Promise<Answers> {
  const { master, answers, changes, timeoutMs, subject, whySilent } = validation;
  const id = randomUUID();
  const isSilent = (node: NodeAnswer): boolean => node.away === null && !validation.hasAnswered(node, id);
  await storeValidationRequest(master.client, { id, changes });
  const found = await answers
    .until(timeoutMs, ({ nodes }) => !nodes.some(isSilent))
    // A row that stays does no harm, and this error would hide that of the wait.
    .finally(() => storeValidationRequest(master.client, null).catch(() => undefined));
  validation.refuseObjections(found, id);
  const silent = found.nodes.filter(isSilent);
  if (silent.length === 0) return found;
  throw refusal(
    exitCodes.timeout,
    silent.map(
      ({ name }) =>
        `the worker of ${name} has not checked ${subject} in ${formatDuration(timeoutMs)}; ${whySilent}`,
    ),
  );
}

export function exitCodeOfChange(nodes: readonly { readonly state: string }[]): ExitCode {
  if (nodes.some(({ state }) => state === 'refused' || state === 'overridden')) return exitCodes.failed;
  return nodes.some(({ state }) => state === 'waiting') ? exitCodes.timeout : exitCodes.done;
}
