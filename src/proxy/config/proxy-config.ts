/** `pgkeeper proxy-config`: writes the files of HAProxy and PgBouncer, and prepares the cluster for them. */

import { withSession } from '../../cluster/connection/session.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { nodesWithoutPoolModule } from '../../cluster/polls/pool-safety.js';
import { formatHostPort } from '../../core/formats/conninfo.js';
import { type ExitCode, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { clusterAccessOf } from './cluster-access.js';
import { planFiles, writeFiles } from './files.js';
import { inspectCluster, registeredCluster } from './inspect.js';
import { runInstall } from './install/install.js';
import { refuseLendingCluster } from './lending.js';
import { consoleOf, manualNeedsOf, preparationsOf, registeredPools, registrationOf } from './needs.js';
import { folderOf, type ProxyOptions, requestOf } from './options.js';
import { refuseNodesWithoutModule } from './pool-module.js';
import { renewPools } from './renew-pools.js';
import { type Progress, report } from './report.js';
import { readSaved, withGiven } from './saved-options.js';

export async function runProxyConfig(
  options: ProxyOptions,
  isGiven: (name: string) => boolean,
): Promise<ExitCode> {
  if (options.install === true) return runInstall(options, isGiven);
  if (options.dryRun === true || options.restart === true)
    throw wrongUsage('--dry-run and --restart need --install');
  const { removePool } = options;
  const { conninfo, timeoutMs, asLogin, changing } = clusterAccessOf(options);
  if (removePool !== undefined) {
    const removed = await changing((changes) => changes.unregister(removePool));
    if (options.json === true) printJson({ removed });
    else
      print(
        removed
          ? `the pool ${removePool} is removed from the cluster. If it still runs, stop it on its host: systemctl disable --now pgbouncer`
          : 'no pool is registered',
      );
    return exitCodes.done;
  }
  if (options.renewPools === true)
    return asLogin(() =>
      onMaster(conninfo, (master) => renewPools(master, timeoutMs, options.json === true)),
    );
  const saved = withGiven(readSaved(folderOf(options)), options, isGiven);
  if (saved.installation?.managedBy !== undefined)
    throw refused(
      `${folderOf(options)} has the options of this host's proxies, which its worker keeps current`,
      ['To change them, add --install. For the files of another host, name another directory with --out.'],
    );
  const request = requestOf({ ...options, ...saved.options });
  const found = await asLogin(() =>
    withSession(conninfo, async (session) => {
      const cluster = await registeredCluster(session);
      if (request.poolPort !== null) refuseNodesWithoutModule(nodesWithoutPoolModule(cluster));
      const inspected = await inspectCluster(session, cluster, request);
      await refuseLendingCluster(session, cluster, inspected.facts.sources);
      return inspected;
    }),
  );
  const written = planFiles(request, found, saved);
  writeFiles(request, written);
  const pool = consoleOf(request, found);
  const wasRegistered = pool !== null && registeredPools(found).includes(formatHostPort(pool));
  const registration = pool === null || wasRegistered ? null : registrationOf(pool);
  const needs = [
    ...preparationsOf(request, found, written),
    ...(registration === null ? [] : [registration]),
  ];
  const progress: Progress = { applied: [], open: [], manual: manualNeedsOf(request, found) };
  if (options.apply !== true) progress.open.push(...needs.map(({ text }) => ({ text, details: [] })));
  else if (needs.length > 0)
    await changing(async (changes) => {
      for (const { text, make } of needs) {
        const details = (await make(changes)) ?? [];
        if (details.length > 0) progress.open.push({ text, details });
        else {
          progress.applied.push(text);
          printStderr(`done: ${text}`);
        }
      }
    });
  const isRegistered =
    wasRegistered || (registration !== null && progress.applied.includes(registration.text));
  report({ request, found, written, progress, isRegistered }, options);
  return exitCodes.done;
}
