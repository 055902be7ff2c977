/** Finds the pools of pgkeeper that verify no server. PgBouncer has no other way to keep its password from a false one. */

import type { Session } from '../../../cluster/connection/session.js';
import { about, type Finding } from '../../../cluster/diagnosis/finding.js';
import { consolesOf } from '../../../cluster/polls/pool-poll.js';
import { formatHostPort, keywordOf } from '../../../core/formats/conninfo.js';
import type { Registry } from '../../../core/model/types.js';
import { readConsoleSettings } from '../../../postgres/upkeep/pool-console.js';
import { isOwnPool, readPoolPassword, withPoolPassword } from '../../../postgres/upkeep/pool-login.js';
import { localPlatform } from '../../../process/platform.js';
import type { LoadedSettings } from '../../../settings/load.js';

const verifies = (sslmode: string | undefined): boolean => sslmode?.startsWith('verify-') === true;

export async function poolVerificationFindings(
  settings: LoadedSettings,
  { client }: Session,
  registry: Registry,
): Promise<readonly Finding[]> {
  const parsed = consolesOf(settings);
  const consoles = parsed.kind === 'consoles' ? parsed.conninfos.filter(isOwnPool) : [];
  // The check of the consoles reports a password that cannot be read, and a pool that does not answer.
  const password = consoles.length === 0 ? null : await readPoolPassword(client).catch(() => null);
  if (!password) return [];
  const found = await Promise.all(
    consoles.map(async (one) => {
      const mode = (await readConsoleSettings(withPoolPassword(one, password))).get('server_tls_sslmode');
      return mode === undefined || verifies(mode) ? [] : [formatHostPort(one)];
    }),
  );
  const names = found.flat();
  if (names.length === 0) return [];
  const pools = names.length === 1 ? `the pool ${names[0]} does` : `the pools ${names.join(', ')} do`;
  const text = `${pools} not verify the servers' certificates, so a false server at the master's address could get the password of pgkeeper_pool`;
  return [about('warning', null, 'pool password', text, fixFor(settings, registry))];
}

function fixFor({ dataDirectory }: LoadedSettings, { nodes }: Registry): string {
  if (localPlatform(dataDirectory ?? undefined) === 'run')
    return 'give the pools the image of this release, and start the nodes with PGKEEPER_ACCESS (in the Helm chart: access). If the nodes have your own certificates, give run-pool --server-ca-file (in the Helm chart: tls.verifyNodes)';
  const first = nodes.some(
    ({ kind, conninfo }) => kind === 'node' && verifies(keywordOf(conninfo, 'sslmode')),
  )
    ? ''
    : 'let the nodes verify each other with certificates from your own CA (docs/tls.md). Then, ';
  return `${first}as root on each pool's host, which needs the nodes' sslrootcert file:\npgkeeper proxy-config --pooler --install`;
}
