/** Reloads the server when its TLS files have changed. PostgreSQL would serve the old certificate until it expires. */

import { join, resolve } from 'node:path';
import { isRunning } from '../host/node/local-server.js';
import { resolveKeywords } from '../postgres/client/connection-parameters.js';
import { findDataDirectory } from '../process/data-directory.js';
import { readDataMajor } from '../process/data-version.js';
import { readFileOrEmpty } from '../process/read-file-or-empty.js';
import { reloadBySignal } from '../process/reload.js';
import { namesOwnCertificate } from '../process/server-certificate.js';
import { isOn } from '../settings/cluster/needs.js';
import { testStart } from '../settings/cluster/test-start.js';
import { handshakeFailure } from '../settings/cluster/tls-handshake.js';
import { valuesWith } from '../setup/init/validate.js';
import type { Run } from './context.js';
import { lastingConninfo } from './peer-verification.js';
import type { PeriodicTask } from './tasks.js';
import { programsForData } from './volume.js';

const defaults = {
  ssl_cert_file: 'server.crt',
  ssl_key_file: 'server.key',
  ssl_ca_file: '',
  ssl_crl_file: '',
};

export function certificateTask({ options, logger }: Run): PeriodicTask {
  const { dataDirectory } = options;
  let loaded: string | null = null;
  return {
    topic: 'certificate',
    fix: 'correct it soon, because the next reload or restart of the server reads it',
    retryMs: 10_000,
    perform: async () => {
      const directory = findDataDirectory(dataDirectory);
      const values = valuesWith(directory, {}, new Map());
      if (!isOn(values, 'ssl') || namesOwnCertificate(values.get('ssl_cert_file'))) return;
      const present = Object.entries(defaults)
        .map(([setting, usual]) => readFileOrEmpty(resolve(dataDirectory, values.get(setting) ?? usual)))
        .join();
      loaded ??= present;
      if (present === loaded || !isRunning(dataDirectory)) return;
      // Any other reload may load these files. So the former ones need a reload too, if they come back.
      loaded = '';
      const postgres = join(programsForData(options), 'postgres');
      const problems = await testStart({
        postgres,
        major: readDataMajor(dataDirectory),
        dataDirectory,
        values,
        changed: [],
      });
      if (problems.length > 0) throw new Error(problems.join('; '));
      const conninfo = lastingConninfo(options);
      const failure = await handshakeFailure(resolveKeywords(conninfo), values, dataDirectory);
      if (failure !== null) throw new Error(`the other nodes could not connect with it: ${failure}`);
      await reloadBySignal(dataDirectory);
      loaded = present;
      logger.info('the certificate has changed: the server has reloaded it');
    },
  };
}
