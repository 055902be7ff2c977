/** Shows what could not be read, with PostgreSQL's error. Pure. */

import { isUnexpected, type UnreadFact } from '../polls/read-failure.js';
import { type Advice, about, type Finding } from './finding.js';

export function unreadAdvice({ node, what, error }: UnreadFact): Advice {
  return { text: `${what} could not be verified on ${node}: ${error}`, fix: "see that server's log" };
}

/** Load and a refused role occur on a healthy cluster, so they give no warning. */
export function unreadFinding(fact: UnreadFact): Finding {
  const { text, fix } = unreadAdvice(fact);
  return isUnexpected(fact)
    ? about('warning', fact.node, 'unverified', text, fix)
    : about('ok', fact.node, 'unverified', text);
}
