/** `pgkeeper proxy-config`: writes the files of HAProxy and PgBouncer, and prepares the cluster for them. */

import { conninfoOf } from '../../../cluster/connection/connection-options.js';
import { withSession } from '../../../cluster/connection/session.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import { formatHostPort } from '../../../core/formats/conninfo.js';
import { isOwnPool, poolRole } from '../../../postgres/upkeep/pool-login.js';
import { actingAs } from '../../../process/change-user.js';
import { missingClientRules, missingPoolRules } from '../../../proxy/client-rules.js';
import { splitConsoles } from '../../../settings/pgbouncer.js';
import { type ExitCode, exitCodes } from '../../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { ClusterChanges, consoleAt } from './changes.js';
import { type Written, writeFiles } from './files.js';
import { type Inspection, inspectCluster } from './inspect.js';
import { usualListener } from './nodes.js';
import { folderOf, type ProxyOptions, type ProxyRequest, requestOf } from './options.js';
import { renewPools } from './renew-pools.js';
import { type Progress, report } from './report.js';
import { readSaved, withGiven } from './saved-options.js';

/** A change that the cluster needs. `make` returns why it is not possible yet, or nothing. */
interface Need {
  readonly text: string;
  readonly make: (changes: ClusterChanges) => Promise<readonly string[] | undefined> | Promise<void>;
}

export async function runProxyConfig(
  options: ProxyOptions,
  isGiven: (name: string) => boolean,
): Promise<ExitCode> {
  const { actsAs, removePool } = options;
  const [conninfo, timeoutMs] = [conninfoOf(options), parseTimeout(options)];
  const asLogin = <T>(work: () => Promise<T>): Promise<T> => (actsAs ? actingAs(actsAs, work) : work());
  const changing = <T>(work: (changes: ClusterChanges) => Promise<T>): Promise<T> =>
    asLogin(() => onMaster(conninfo, async (master) => work(await ClusterChanges.begin(master, timeoutMs))));
  if (removePool !== undefined) {
    const removed = await changing((changes) => changes.unregister(removePool));
    if (options.json === true) printJson({ removed });
    else print(removed ? `${removePool} is no longer paused in a switchover` : 'no pool is registered');
    return exitCodes.done;
  }
  if (options.renewPools === true)
    return asLogin(() =>
      onMaster(conninfo, (master) => renewPools(master, timeoutMs, options.json === true)),
    );
  const saved = withGiven(readSaved(folderOf(options)), options, isGiven);
  const request = requestOf({ ...options, ...saved.options });
  const found = await asLogin(() => withSession(conninfo, (session) => inspectCluster(session, request)));
  const written = writeFiles(request, found, saved);
  const pool =
    request.poolPort === null || found.poolHost === null
      ? null
      : consoleAt({ host: found.poolHost, port: request.poolPort });
  const wasRegistered = splitConsoles(found.consoles).some(
    (one) => pool !== null && isOwnPool(one) && formatHostPort(one) === formatHostPort(pool),
  );
  const registration = pool === null || wasRegistered ? null : registrationOf(pool);
  const needs = [...preparationsOf(found, written), ...(registration === null ? [] : [registration])];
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

function preparationsOf(found: Inspection, { pool }: Written): readonly Need[] {
  const needs: Need[] = [];
  if (found.lacksListeners)
    needs.push({
      text: `set pg_keeper.http_listen = '${usualListener}', where HAProxy asks each node for its role; that port also serves the dashboard`,
      make: (changes) => changes.startListeners(),
    });
  if (pool === null) return needs;
  if (found.password === undefined || found.isLoginBroken)
    needs.push({
      text: `${found.password === undefined ? 'create' : 'repair'} the role and the schema ${poolRole}, by which the pool checks the passwords of clients`,
      make: (changes) => changes.installLogin(pool.password),
    });
  const lines = missingPoolRules(found.facts);
  if (lines.length > 0)
    needs.push({
      text: `add the client rule "${lines.join('" and "')}"`,
      make: (changes) => changes.addRules(lines),
    });
  return needs;
}

function registrationOf(conninfo: string): Need {
  return {
    text: `register the pool ${formatHostPort(conninfo)}, so that a switchover pauses it; it must be running, and every worker must reach it`,
    make: (changes) => changes.register(conninfo),
  };
}

/** What --apply leaves to the operator. */
function manualNeedsOf(
  { poolPort }: ProxyRequest,
  { facts, poolHost, closedListeners }: Inspection,
): Progress['manual'] {
  const lines = missingClientRules(facts);
  const rules = {
    text: 'no client rule admits an application from the proxy; add lines like these with pgkeeper hba --file',
    details: lines,
  };
  const address = {
    text: 'the workers cannot pause a pool on a loopback address, so its clients get errors in a switchover; give --bind an address that the nodes reach',
    details: [],
  };
  const listeners = {
    text: 'HAProxy cannot ask every node for its role; stop the program that has the port, or correct pg_keeper.http_listen, and repeat this command',
    details: closedListeners,
  };
  return [
    ...[listeners, rules].filter(({ details }) => details.length > 0),
    ...(poolPort !== null && poolHost === null ? [address] : []),
  ];
}
