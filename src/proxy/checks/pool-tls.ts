/** Checks that the pools ask their clients for TLS if a client rule does. */

import type { Session } from '../../cluster/connection/session.js';
import { about, type Finding, faultAbout } from '../../cluster/diagnosis/finding.js';
import { unreadFinding } from '../../cluster/diagnosis/unread.js';
import { consolesOf } from '../../cluster/polls/pool-poll.js';
import { readFailureOf } from '../../cluster/polls/read-failure.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import type { Registry } from '../../core/model/types.js';
import { readHbaServer, readMemberships } from '../../postgres/registry/hba.js';
import { readConsoleSettings } from '../../postgres/upkeep/pool-console.js';
import { isOwnPool, readPoolPassword, withPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { localPlatform } from '../../process/platform.js';
import { addressesOfPool } from '../../settings/hba/known-logins.js';
import type { LoadedSettings } from '../../settings/load.js';
import { ruleAskingForTls, workerRolesOf } from '../files/client-rules.js';
import { isManagedPool } from '../files/managed.js';
import { stricterReadingFix, stricterReadingText } from '../files/pool-access.js';
import { poolTlsAdvice } from '../files/pool-tls.js';
import { readRules } from '../files/server-rules.js';

export async function poolTlsFindings(
  settings: LoadedSettings,
  node: string,
  { client }: Session,
  registry: Registry,
): Promise<readonly Finding[]> {
  const parsed = consolesOf(settings);
  const consoles = parsed.kind === 'consoles' ? parsed.conninfos.filter(isOwnPool) : [];
  // The check of the consoles reports a password that cannot be read.
  const password = consoles.length === 0 ? null : await readPoolPassword(client).catch(() => null);
  if (!password) return [];
  try {
    const { major, database, hasTls } = await readHbaServer(client);
    const facts = { rules: await readRules(client), workerRoles: workerRolesOf(registry), hasTls };
    const rule = ruleAskingForTls(facts);
    if (rule === null) return [];
    const pools = await Promise.all(
      consoles.map(async (one) => ({
        name: formatHostPort(one),
        settings: await readConsoleSettings(withPoolPassword(one, password)),
        sources: await addressesOfPool(one),
      })),
    );
    const advice = poolTlsAdvice(rule, pools, localPlatform(settings.dataDirectory ?? undefined));
    const stricter = stricterReadingText({
      ...facts,
      database,
      around: { major, memberships: await readMemberships(client), interfaces: null },
      sources: pools.filter((pool) => isManagedPool(pool.settings)).flatMap(({ sources }) => sources),
    });
    return [
      ...(advice === null ? [] : [faultAbout(null, 'pool TLS', advice.text, advice.fix)]),
      ...(stricter === null ? [] : [about('warning', null, 'pool rules', stricter, stricterReadingFix)]),
    ];
  } catch (error) {
    return [unreadFinding({ node, what: 'the client rules for the pools', ...readFailureOf(error) })];
  }
}
