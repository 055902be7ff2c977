/** Finds the pools of pgkeeper that verify no server. PgBouncer has no other way to keep its password from a false one. */

import type pg from 'pg';
import type { Session } from '../../cluster/connection/session.js';
import { about, type Finding } from '../../cluster/diagnosis/finding.js';
import { consolesOf } from '../../cluster/polls/pool-poll.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import type { Registry } from '../../core/model/types.js';
import { readTlsFacts } from '../../postgres/upkeep/authority.js';
import { readConsoleSettings } from '../../postgres/upkeep/pool-console.js';
import { isOwnPool, readPoolPassword, withPoolPassword } from '../../postgres/upkeep/pool-login.js';
import { localPlatform } from '../../process/platform.js';
import { ownCertificateSettings } from '../../process/server-certificate.js';
import {
  hasReplaceableCertificate,
  isVerifyingMode,
  readServerTls,
  verificationSetting,
  verifyingConninfos,
} from '../../settings/cluster/server-tls.js';
import type { LoadedSettings } from '../../settings/load.js';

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
      return mode === undefined || isVerifyingMode(mode) ? [] : [formatHostPort(one)];
    }),
  );
  const names = found.flat();
  if (names.length === 0) return [];
  const pools = names.length === 1 ? `the pool ${names[0]} does` : `the pools ${names.join(', ')} do`;
  const text = `${pools} not verify the servers' certificates, so a false server at the master's address could get the password of pgkeeper_pool`;
  return [about('warning', null, 'pool password', text, await fixFor(settings, client, registry))];
}

const install = 'pgkeeper proxy-config --pooler --install';

async function fixFor(
  { dataDirectory }: LoadedSettings,
  client: pg.Client,
  registry: Registry,
): Promise<string> {
  if (localPlatform(dataDirectory ?? undefined) === 'run')
    return 'give the pools the image of this release, and start the nodes with PGKEEPER_ACCESS (in the Helm chart: access). If the nodes have your own certificates, give run-pool --server-ca-file (in the Helm chart: tls.verifyNodes)';
  const withNodesFile = `as root on each pool's host, which needs the nodes' sslrootcert file:\n${install}`;
  if (verifyingConninfos(registry).length > 0) return withNodesFile;
  const tls = await readServerTls(client);
  if (tls.hasTls && !(await hasReplaceableCertificate(client, tls)))
    return `let the nodes verify each other with certificates from your own CA (docs/tls.md). Then, ${withNodesFile}`;
  const hasAuthority = Boolean((await readTlsFacts(client).catch(() => null))?.certificate);
  const changes = Object.entries({
    ...(tls.hasTls ? {} : { ssl: 'on' }),
    ...(tls.isOwn ? {} : ownCertificateSettings),
    ...(tls.poolsMayVerify ? {} : { [verificationSetting]: 'on' }),
  }).map((pair) => pair.join('='));
  if (changes.length === 0) return `as root on each pool's host, beginning with the master's:\n${install}`;
  const how = tls.isOwn
    ? 'let the pools verify the servers again'
    : "give the servers certificates from the cluster's CA. Nothing restarts, but a client that has pinned a server's certificate then needs the file of pgkeeper uri --ca";
  const first = hasAuthority ? ':' : `. As root on the master's host:\n${install}`;
  return `${how}${first}\npgkeeper set ${changes.join(' ')}`;
}
