/** Has every worker check new shared rules, and refuses them if one objects. */

import { removeProposedRules, storeRules } from '../../../postgres/registry/hba.js';
import type { HbaVerdict } from '../../../settings/hba/report.js';
import { exitCodes, refused } from '../../../terminal/exit-codes.js';
import { refusal } from '../../../terminal/refusals.js';
import type { Session } from '../../connection/session.js';
import { refuseAbsentNodes, validateOnNodes } from '../change-procedure.js';
import { type Answers, byMessage, type NodeAnswer, type NodeAnswers } from '../node-answers.js';
import { whySilent } from './outcome.js';

export interface Checked {
  readonly nodes: readonly NodeAnswer[];
  readonly warnings: readonly string[];
}

const subject = 'the rules';

/** `reword` is applied to each message of a worker. */
export async function validateRulesOnNodes(
  master: Session,
  answers: NodeAnswers,
  rules: Buffer,
  timeoutMs: number,
  reword: (message: string) => string = (message) => message,
): Promise<Checked> {
  refuseAbsentNodes(await answers.read(), subject);
  const setAt = await storeRules(master.client, 'trial', rules);
  const verdictOf = ({ hbaReport }: NodeAnswer): HbaVerdict | null =>
    hbaReport?.trial?.setAt === setAt ? hbaReport.trial : null;
  const messages = (nodes: readonly NodeAnswer[], kind: keyof HbaVerdict): readonly string[] =>
    byMessage(nodes, (node) => verdictOf(node)?.[kind].map(reword) ?? []);
  const refuseObjections = ({ nodes }: Answers): void => {
    if (messages(nodes, 'problems').length > 0) throw refusal(exitCodes.usage, messages(nodes, 'problems'));
    if (messages(nodes, 'lockouts').length > 0)
      throw refused('these rules would lock out the workers, replication or a pool:', [
        ...messages(nodes, 'lockouts').map((text) => `- ${text}`),
        'Begin the file with lines that admit these logins by their present method.',
        'Nothing was changed.',
      ]);
  };
  const found = await validateOnNodes({
    master,
    answers,
    changes: {},
    timeoutMs,
    subject,
    whySilent,
    hasAnswered: (node) => verdictOf(node) !== null,
    refuseObjections,
  }).finally(() => removeProposedRules(master.client).catch(() => undefined));
  refuseAbsentNodes(found, subject);
  return { nodes: found.nodes, warnings: messages(found.nodes, 'warnings') };
}
