/** Checks that each pool of pgkeeper keeps its clients apart, and that every node could serve it as master. */

import type { Session } from '../../cluster/connection/session.js';
import { about, type Finding, problemOf } from '../../cluster/diagnosis/finding.js';
import type { ClusterPoll } from '../../cluster/polls/cluster-poll.js';
import { consolesOf } from '../../cluster/polls/pool-poll.js';
import { needsModule, nodesWithoutPoolModule, poolSafety } from '../../cluster/polls/pool-safety.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { isOwnPool, readPoolPassword, withPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { localPlatform } from '../../process/platform.js';
import type { LoadedSettings } from '../../settings/load.js';
import { loadModuleFix, poolModule, renewPoolFix } from '../../text/pool-module-advice.js';

const topic = 'pool safety';

export async function poolSafetyFindings(
  settings: LoadedSettings,
  { client, conninfo }: Session,
  cluster: ClusterPoll,
): Promise<readonly Finding[]> {
  const parsed = consolesOf(settings);
  const consoles = parsed.kind === 'consoles' ? parsed.conninfos : [];
  // The check of the consoles reports a password that cannot be read, and a pool that does not work.
  const password = consoles.some(isOwnPool) ? await readPoolPassword(client).catch(() => null) : null;
  const logins = consoles.map((one) => withPoolPassword(one, password ?? null));
  const platform = localPlatform(settings.dataDirectory ?? undefined);
  const lacking = nodesWithoutPoolModule(cluster);
  const own = await Promise.all(
    logins.filter(isOwnPool).map(async (login) => ({
      place: formatHostPort(login),
      ...(await poolSafety(login, parseTarget(conninfo).database)),
    })),
  );
  const unsafe = own.flatMap((pool) => (pool.kind === 'unsafe' ? [pool] : []));
  const safe = own.filter(({ kind }) => kind === 'safe').map(({ place }) => place);
  const findings: Finding[] = [];
  // A worker keeps one fault for each node and topic.
  if (unsafe.length > 0) {
    const text = unsafe.map(
      ({ place, why }) => `the pool ${place} can pass one client's settings on to another, because ${why}`,
    );
    const first = lacking.length === 0 ? '' : `${loadModuleFix(lacking, platform)}. Then `;
    findings.push(problemOf('none', null, topic, text.join('; '), first + renewPoolFix(platform)));
  }
  if (lacking.length > 0 && (await Promise.all(logins.map(needsModule))).includes(true))
    for (const name of lacking) {
      const effect =
        name === cluster.registry.master ? 'cannot work' : 'could not work after a failover to it';
      const text = `has not loaded ${poolModule}, so the clients of the pools ${effect}`;
      findings.push(problemOf('none', name, topic, text, loadModuleFix([name], platform)));
    }
  if (safe.length > 0)
    findings.push(
      about('ok', null, topic, `${safe.join(', ')}: each client's settings stay with that client`),
    );
  return findings;
}
