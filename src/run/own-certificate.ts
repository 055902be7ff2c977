/** Gives a node a certificate unless the operator does. The cluster's certificate authority signs it once that exists. */

import { chmodSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import type { SettingValues } from '../host/machine/options.js';
import { isRunning, isStandby } from '../host/node/local-server.js';
import { withClient } from '../postgres/client/connect.js';
import { installAuthority, readTlsFacts } from '../postgres/upkeep/authority.js';
import { newAuthority } from '../process/certificates.js';
import { reloadBySignal } from '../process/reload.js';
import {
  namesOwnCertificate,
  ownCertificateSettings,
  renewCertificate,
  serverCertificateName,
  writeFirstCertificate,
} from '../process/server-certificate.js';
import { configuredSettings } from '../process/start-configuration.js';
import { isUpgrading } from '../process/upgrade-journal.js';
import { workerLogin } from '../process/worker-login.js';
import { parseBoolean } from '../text/setting-values.js';
import { accessOf } from './access.js';
import type { Run } from './context.js';
import type { Access, RunOptions } from './options.js';
import { asSuperuser } from './superuser.js';
import type { PeriodicTask } from './tasks.js';

/** The authority changes only if the operator drops it, or if a failover loses it at once. */
const recheckMs = 30_000;

const ownTlsSettings: SettingValues = { ssl: 'on', ...ownCertificateSettings };

/**
 * `others` are the server's settings that `run` has not written. `join` has copied the master's to there, and the Helm
 * chart overrides those by naming the node's own file.
 */
export function tlsSettingsFor(
  access: Access | null,
  given: SettingValues,
  others: ReadonlyMap<string, string>,
): SettingValues {
  if ('ssl' in given) return {};
  if (namesOwnCertificate(given['ssl_cert_file'])) return access === null ? { ssl: 'off' } : ownTlsSettings;
  const file = given['ssl_cert_file'] ?? others.get('ssl_cert_file');
  const isFree =
    file === undefined ? parseBoolean(others.get('ssl') ?? 'off') !== true : namesOwnCertificate(file);
  return access !== null && isFree ? ownTlsSettings : {};
}

const hostsOf = ({ self, tlsNames }: RunOptions): readonly string[] => [self.host, ...tlsNames];

/** Kubernetes' fsGroup makes the file writable for its group, and PostgreSQL then refuses it. */
export function provideCertificate(folder: string, options: RunOptions): void {
  const path = join(folder, serverCertificateName);
  if (existsSync(path)) chmodSync(path, 0o600);
  else writeFirstCertificate(folder, hostsOf(options));
}

export function authorityTask({ options, logger }: Run): PeriodicTask {
  const { dataDirectory } = options;
  let state: 'standby' | 'due' | 'done' = 'standby';
  let dueAt = 0;
  return {
    topic: 'authority',
    fix: 'remove the cause; until then clients may be unable to verify this node',
    retryMs: 10_000,
    perform: async () => {
      if (
        accessOf(dataDirectory, options) === null ||
        !isRunning(dataDirectory) ||
        isUpgrading(dataDirectory)
      )
        return;
      const isOwn = namesOwnCertificate(configuredSettings(dataDirectory)('ssl_cert_file'));
      // A failover can lose the change, so each term as master looks again. The first round is left to the promotion.
      if (isStandby(dataDirectory)) state = 'standby';
      else if (state === 'standby') state = 'due';
      else if (state === 'due') {
        await asSuperuser(dataDirectory, async ({ client }) => {
          const isMissing = isOwn && !(await readTlsFacts(client))?.certificate;
          await installAuthority(client, isMissing ? newAuthority() : null, true);
        });
        [state, dueAt] = ['done', 0];
      }
      if (!isOwn || performance.now() < dueAt) return;
      // The worker reports a server that takes no login.
      const session = { applicationName: 'pgkeeper run', connectTimeoutMs: 3000 };
      const facts = await withClient(workerLogin(dataDirectory), session, readTlsFacts).catch(() => null);
      if (facts === null) return;
      const { authority } = facts;
      if (authority !== null && (await renewCertificate(dataDirectory, hostsOf(options), authority))) {
        await reloadBySignal(dataDirectory);
        logger.info('this node has a new certificate, which clients can verify with: pgkeeper uri --ca');
      }
      dueAt = performance.now() + recheckMs;
    },
  };
}
