/** What would not survive a change of master. Every command that moves the master names it beforehand. Pure. */

import { keywordOf } from '../../../core/formats/conninfo.js';
import { rulesWithLostClients } from '../../../settings/hba/lost-clients.js';
import type { Login } from '../../../settings/hba/matching.js';
import { ruleText } from '../../../settings/hba/rules.js';
import { answered, nodeOf } from '../../cluster/cluster-poll.js';
import type { MoveFacts } from '../../cluster/move-facts.js';
import type { Finding } from '../finding.js';
import { condition, findingOf } from '../finding.js';
import { slotRisks } from '../subjects/logical-slots.js';

export interface Loss extends Finding {
  /** passing: the loss can be avoided by waiting. curable: it can be repaired after the move. final: it cannot. */
  readonly outlook: 'passing' | 'curable' | 'final';
}

/** `check` has findings of its own for these, about every standby and not only the next master. */
const lostSlot = condition('lost-slot', 'warning', 'logical slots', ['explain']);
const lostClients = condition('lost-clients', 'warning', 'pg_hba.conf', ['explain']);

const mostRulesShown = 5;

export function lossesOf(facts: MoveFacts, target: string | null): readonly Loss[] {
  if (target === null || target === facts.cluster.registry.master) return [];
  const slots = slotRisks(facts.logical, target).map(
    ({ text, mend, isPassing }): Loss => ({
      ...findingOf(lostSlot, target, text, mend),
      outlook: isPassing ? 'passing' : 'final',
    }),
  );
  return [...clientLosses(facts, target), ...slots];
}

/** The master's client rules whose clients the target would refuse. */
function clientLosses({ cluster, rules }: MoveFacts, target: string): readonly Loss[] {
  const master = nodeOf(cluster, cluster.registry.master);
  const [before, after] = [rules.get(master?.voter.name ?? ''), rules.get(target)];
  if (master === undefined || !before || !after) return [];
  const major = Math.floor((answered(master)?.serverVersion ?? 0) / 10_000);
  const around = { major, memberships: before.memberships, interfaces: null };
  // The lines for workers and standbys may name other hosts on each node. `check` tries those logins.
  const workers = keywordOf(master.voter.conninfo, 'user');
  const isClient = ({ user, database }: Login): boolean => database !== null && user !== workers;
  const lost = rulesWithLostClients(before.rules, after.rules, around, isClient).map(
    (rule) => `"${ruleText(rule)}"`,
  );
  if (lost.length === 0) return [];
  const more = lost.length > mostRulesShown ? ` and ${lost.length - mostRulesShown} more` : '';
  const text = `pg_hba.conf of ${target} would refuse clients that ${master.voter.name} admits by ${lost.slice(0, mostRulesShown).join(', ')}${more}`;
  const mend = 'to give every node the same rules: pgkeeper hba --file FILE';
  return [{ ...findingOf(lostClients, target, text, mend), outlook: 'curable' }];
}
