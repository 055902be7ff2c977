/** Refuses a change to or from pgkeeper's own certificate while a pool would not accept the servers afterwards. */
import type pg from 'pg';
import { formatHostPort } from '../../../core/formats/conninfo.js';
import type { Registry } from '../../../core/model/types.js';
import { readUntil } from '../../../poll-until.js';
import type { Changes } from '../../../postgres/registry/cluster-settings.js';
import { readConsoleSettings } from '../../../postgres/upkeep/pool-console.js';
import { readPoolPassword, withPoolPassword } from '../../../postgres/upkeep/pool-login.js';
import { namesOwnCertificate } from '../../../process/server-certificate.js';
import {
  isVerifyingMode,
  readServerTls,
  verificationSetting,
  verifyingConninfos,
} from '../../../settings/cluster/server-tls.js';
import { refused } from '../../../terminal/exit-codes.js';
import { parseBoolean } from '../../../text/setting-values.js';
import { readRegisteredPools } from '../rules/pool-logins.js';

function leavesOwnCertificate(changes: Changes): boolean {
  const { ssl, ssl_sni: sni, ssl_cert_file: file } = changes;
  return (
    (file !== undefined && !namesOwnCertificate(file)) ||
    (ssl !== undefined && parseBoolean(ssl ?? 'on') !== true) ||
    parseBoolean(sni ?? 'off') === true
  );
}

export async function refuseLockedOutPools(
  client: pg.Client,
  registry: Registry,
  changes: Changes,
  timeoutMs: number,
): Promise<void> {
  const enters = namesOwnCertificate(changes['ssl_cert_file']);
  // The pools trust what the nodes trust, and each worker has tested the new certificate against that.
  if (!(enters || leavesOwnCertificate(changes)) || verifyingConninfos(registry).length > 0) return;
  const { isOwn, poolsMayVerify } = await readServerTls(client);
  const { consoles } = await readRegisteredPools(client);
  if (!(isOwn ? leavesOwnCertificate(changes) : enters) || consoles.length === 0) return;
  const isWanted = isOwn && poolsMayVerify;
  const password = (await readPoolPassword(client)) ?? null;
  const findVerifying = async (): Promise<readonly string[]> => {
    const found = consoles.map(async (one) => {
      const mode = (await readConsoleSettings(withPoolPassword(one, password))).get('server_tls_sslmode');
      return isVerifyingMode(mode) ? [formatHostPort(one)] : [];
    });
    return (await Promise.all(found)).flat();
  };
  // The workers need a few seconds to take the verification out of their pools.
  const pools = await readUntil(
    { everyMs: 1000, timeoutMs },
    findVerifying,
    (found) => isWanted || found.length === 0,
  );
  if (pools.length === 0) return;
  throw refused(
    `these pools verify the servers, and would turn their clients away after this change: ${pools.join(', ')}; nothing was changed`,
    isWanted
      ? [
          'To move to your own certificates, first let the pools trust your CA: see docs/rotate-certificates.md.',
          `Or first end the verification, which lets a false server get the pools' password: pgkeeper set ${verificationSetting}=off`,
        ]
      : ['As root on the host of each of them, run: pgkeeper proxy-config --pooler --install'],
  );
}
