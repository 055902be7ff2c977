/** Asks the master what the managed proxies' files should contain now. Changes nothing. */

import { join } from 'node:path';
import type { Session } from '../../../cluster/connection/session.js';
import { workerStateOf } from '../../../cluster/polls/cluster-poll.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import { parseCertificates } from '../../../postgres/client/end-dates.js';
import { isOwnAuthority } from '../../../process/certificates.js';
import { readFileOrEmpty } from '../../../process/read-file-or-empty.js';
import { maskedMessageOf } from '../../../text/error-text.js';
import type { ProxyNode } from '../../files/haproxy-cfg.js';
import { workerFiles } from '../../files/managed.js';
import { stricterReadingText } from '../../files/pool-access.js';
import { iniSettings } from '../../files/pool-reload.js';
import { consoleAt } from '../changes.js';
import { poolCountOf } from '../files.js';
import { type Inspection, inspectCluster, registeredCluster, trustedByPool } from '../inspect.js';
import { listenAddressOf } from '../install/own-address.js';
import { consoleLogin, reachableHost } from '../install/running-pool.js';
import { findMasterLogin, type MasterLogin } from '../install/verify.js';
import type { ProxyRequest } from '../options.js';
import type { Saved } from '../saved-options.js';
import { type ManagedFiles, managedFiles, withIncluded } from './worker-files.js';

/** Nothing is wrong with the proxies, but they must not be reloaded now. */
export class Postponed extends Error {}

export const postpone = (error: unknown): never => {
  throw new Postponed(maskedMessageOf(error));
};

export interface Plan {
  readonly request: ProxyRequest;
  readonly found: Inspection;
  readonly files: ManagedFiles;
  readonly haproxyProgram: string;
  /** The address at which this host reaches both programs. */
  readonly host: string;
  readonly master: MasterLogin;
  /** Asks the cluster again. */
  readonly findMaster: () => Promise<MasterLogin>;
  /** `ini` has the included settings. */
  readonly pool: { readonly console: string; readonly login: string; readonly ini: string } | null;
}

export async function planUpdate(conninfo: string, request: ProxyRequest, saved: Saved): Promise<Plan> {
  const withMaster = async <T>(work: (session: Session) => Promise<T>): Promise<T> => {
    let isReached = false;
    const run = (session: Session): Promise<T> => {
      isReached = true;
      return work(session);
    };
    return onMaster(conninfo, run, { announce: () => undefined }).catch((error: unknown) =>
      isReached ? Promise.reject(error) : postpone(error),
    );
  };
  const settled = async (session: Session) => {
    const cluster = await registeredCluster(session).catch(postpone);
    if (workerStateOf(cluster, cluster.registry.master ?? '')?.isCalm !== true)
      throw new Postponed('the master is changing, or has no worker');
    return { cluster, master: await findMasterLogin(session, cluster).catch(postpone) };
  };
  const { master, found } = await withMaster(async (session) => {
    const { cluster, master } = await settled(session);
    return { master, found: await inspectCluster(session, cluster, request, formerNodes()) };
  });
  const rootsIni = readFileOrEmpty(join(request.folder, 'pgbouncer.ini'));
  // An upgrade alone must not cut off clients. The operator renews a pool of a release before 0.10.0.
  const stricter = request.poolPort === null ? null : stricterReadingText(found.facts);
  if (stricter !== null && !rootsIni.includes('connect_query=')) throw new Error(stricter);
  const files = managedFiles(request, found, {
    pools: poolCountOf(request, found, saved),
    serverCa: trustedByPool(found, operatorsCa(request, found, rootsIni)),
  });
  const host = reachableHost(await listenAddressOf(request.bind, null));
  const console = request.poolPort === null ? null : consoleAt({ host, port: request.poolPort });
  return {
    request,
    found,
    files,
    haproxyProgram: saved.installation?.haproxyProgram ?? 'haproxy',
    host,
    master,
    findMaster: async () => (await withMaster(settled)).master,
    pool:
      console === null
        ? null
        : {
            console,
            login: consoleLogin(console, found.password ?? null),
            ini: withIncluded(rootsIni, files),
          },
  };
}

/**
 * A pool that verifies nothing begins to use the operator's CA only when root says so. While the nodes' own file cannot
 * be read, the pool keeps the operator's certificates that it has.
 */
function operatorsCa(
  { folder }: ProxyRequest,
  { serverCa, clusterCa }: Inspection,
  rootsIni: string,
): string {
  if (clusterCa !== '' && serverCa === null) return '';
  const inis = [rootsIni, `[pgbouncer]\n${readFileOrEmpty(workerFiles.poolSettings)}`];
  if (clusterCa === '' && !inis.some((ini) => iniSettings(ini).has('server_tls_ca_file'))) return '';
  const present = readFileOrEmpty(workerFiles.serverCa) || readFileOrEmpty(join(folder, 'servers.crt'));
  return (
    serverCa ||
    parseCertificates(present)
      .filter((one) => !isOwnAuthority(one))
      .join('')
      .trim()
  );
}

function formerNodes(): readonly ProxyNode[] {
  try {
    return [...JSON.parse(readFileOrEmpty(workerFiles.nodes))];
  } catch {
    return [];
  }
}
