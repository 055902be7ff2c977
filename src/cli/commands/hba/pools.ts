/** What new shared rules mean for the clients of the running pools. */

import type { AskedPool } from '../../../cluster/requests/rules/pool-logins.js';
import type { Registry } from '../../../core/model/types.js';
import { classifyFailure } from '../../../postgres/client/failure.js';
import { renewPoolSessions } from '../../../postgres/upkeep/between-logins.js';
import { localPlatform } from '../../../process/platform.js';
import {
  addedRuleWarnings,
  admitsNoApplication,
  ruleAskingForTls,
  workerRolesOf,
} from '../../../proxy/files/client-rules.js';
import { poolTlsAdvice } from '../../../proxy/files/pool-tls.js';
import { parseSharedRules } from '../../../settings/hba/rules.js';
import { maskedMessageOf } from '../../../text/error-text.js';

export interface RuleChange {
  readonly before: string;
  readonly after: string;
  readonly hasTls: boolean;
}

/** Names the rules that the pools do not enforce, and the pools that the rules no longer admit. */
export function poolWarnings(
  { before, after, hasTls }: RuleChange,
  pools: readonly AskedPool[],
  registry: Registry,
): readonly string[] {
  const facts = { rules: parseSharedRules(after), workerRoles: workerRolesOf(registry), hasTls };
  const former = { ...facts, rules: parseSharedRules(before) };
  const rule = ruleAskingForTls(facts);
  const advice = rule && poolTlsAdvice(rule, pools, localPlatform());
  const sources = [...new Set(pools.flatMap(({ source }) => source ?? []))];
  const added =
    sources.length === 0
      ? []
      : addedRuleWarnings({ ...facts, sources, around: { interfaces: null } }, former.rules);
  const shutOut = pools.filter(
    ({ source }) =>
      source !== null && admitsNoApplication(facts, source) && !admitsNoApplication(former, source),
  );
  return [
    ...shutOut.map(
      ({ name, source }) =>
        `these rules no longer admit any application from ${source}, the address of the pool ${name}. Unless pg_hba.conf has a rule of its own for that address, the pool's clients are refused`,
    ),
    ...(advice === null ? [] : [`${advice.text}; ${advice.fix}`]),
    ...added.map(({ text, rules }) => `${text}: "${rules.join('", "')}"`),
  ];
}

/**
 * The server checks its rules only when a pool opens a session. A busy pool would go on giving its sessions to new
 * clients of a role that the rules now refuse. Returns warnings.
 */
export async function renewSessions(pools: readonly AskedPool[]): Promise<readonly string[]> {
  const warnings = pools.map(({ name, login }) =>
    renewPoolSessions(login).then(
      () => [],
      (error: unknown) =>
        classifyFailure(error).kind === 'refused'
          ? []
          : `the pool ${name} may still admit clients by the former rules (${maskedMessageOf(error)}); when it answers, run pgkeeper proxy-config --renew-pools`,
    ),
  );
  return (await Promise.all(warnings)).flat();
}
