/** The step of `init --pooler` that replaces the distribution's certificate, so that the pools can verify the servers. */

import type { SettingValues } from '../../host/machine/options.js';
import type { Step } from '../../host/machine/plan.js';
import { type Login, withSuperuser } from '../../host/machine/superuser.js';
import { directoryAt, type LocalServer } from '../../host/node/local-server.js';
import { newAuthority } from '../../process/certificates.js';
import { namesOwnCertificate, namesThrowAwayCertificate } from '../../process/server-certificate.js';
import { ClusterChanges } from '../../proxy/config/changes.js';
import { printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { parseBoolean } from '../../text/setting-values.js';

interface FirstNode {
  readonly server: Pick<LocalServer, 'dataDirectory'>;
  readonly login: Login;
  /** What `init` writes. */
  readonly settings: SettingValues;
}

/** Only for a server without clients, because a client may have pinned the certificate. `files` are its settings so far. */
export function certificateSteps(
  { server, login, settings }: FirstNode,
  files: SettingValues,
  timeout: string,
): readonly Step[] {
  const { ssl = 'off', ssl_cert_file: file = '' } = { ...files, ...settings };
  const isReplaceable =
    namesOwnCertificate(file) || (namesThrowAwayCertificate(file) && !('ssl_cert_file' in settings));
  if (parseBoolean(ssl) !== true || !isReplaceable) return [];
  const run = async (): Promise<void> => {
    const authority = newAuthority();
    const isDone = await withSuperuser(directoryAt(server.dataDirectory), login, async (master) =>
      (await ClusterChanges.begin(master, parseTimeout({ timeout }))).certifyServers(authority),
    );
    if (!isDone)
      printStderr(`note: the server keeps its certificate, because ${file} is no longer the distribution's`);
  };
  return [
    { text: "give the server a certificate from the cluster's own CA, with which the pools verify it", run },
  ];
}
