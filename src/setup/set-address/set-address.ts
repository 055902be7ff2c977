/**
 * `pgkeeper set-address`: gives this host the new addresses of the cluster's servers. It needs no master. The
 * worker does the rest (daemon/jobs/address-watch.ts).
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { type ConnectionOptions, conninfoOf } from '../../cluster/connection/connection-options.js';
import { readGivenDirectory } from '../../cluster/connection/server-owner.js';
import { ConnectionFailure, withSession } from '../../cluster/connection/session.js';
import { masterOf, pollCluster, workerStateOf } from '../../cluster/polls/cluster-poll.js';
import { localDirectory } from '../../cluster/polls/server-down.js';
import { awaitLocalWorker } from '../../cluster/requests/starting-workers.js';
import { pauseOf } from '../../core/model/plan.js';
import { replicaNamed } from '../../core/model/replicas.js';
import { holdNames, type Registry } from '../../core/model/types.js';
import { checkedNetwork } from '../../host/machine/address.js';
import { proveAddress, readServerState, type ServerState } from '../../postgres/reports/address-proof.js';
import { isMembershipSettled } from '../../postgres/upkeep/addresses.js';
import {
  type Address,
  type AddressChange,
  addressIn,
  isOpen,
  moved,
  serversOf,
} from '../../postgres/voting/new-addresses.js';
import { readGivenChanges, writeGivenChanges } from '../../process/address-file.js';
import { bareControl } from '../../process/bare-control.js';
import { lastValue } from '../../process/configuration-file.js';
import { conninfoOfServer, type DataDirectory } from '../../process/data-directory.js';
import { knownNodes } from '../../process/known-nodes.js';
import { localPlatform } from '../../process/platform.js';
import { hasPostmaster } from '../../process/processes.js';
import { reloadBySignal } from '../../process/reload.js';
import { isMarkedStopped, markStarting } from '../../process/stop-mark.js';
import { CommandFailure, type ExitCode, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { messageOf } from '../../text/error-text.js';
import { howTo } from '../../text/platform-advice.js';
import { staleProxyAdvice } from '../../text/proxy-advice.js';
import { changesFor, namesIn, parseRequestedAddresses, type RequestedAddresses } from './arguments.js';
import { type Edit, hbaEdits, listenEdits, oldMentions, resolveAddresses } from './local-files.js';

export interface SetAddressOptions extends ConnectionOptions {
  readonly dataDirectory?: string;
  readonly replicationHost?: readonly string[];
  readonly network?: readonly string[];
  readonly timeout: string;
  readonly json?: boolean;
}

/** The server on this host. */
interface Local {
  readonly directory: DataDirectory;
  readonly conninfo: string;
  /** Null if only the worker's command line has it. */
  readonly name: string | null;
  readonly until: number;
}

type LocalState = ServerState & { readonly registry: Registry };

interface Outcome {
  /** `prepared`: this host has the addresses, and the cluster waits for the servers in `waiting`. */
  readonly state: 'recorded' | 'prepared';
  readonly master: string | null;
  readonly paused: boolean;
  readonly waiting: readonly { readonly name: string; readonly why: string }[];
}

const pollMs = 500;
/** A worker that takes up an address is out of sight for a moment. */
const settleMs = 3000;
/** The master's worker ends the pause of `pgkeeper stop` as soon as it holds its votes. */
const resumeTimeoutMs = 5000;
const explainAfterMs = 5000;
const startTimeoutMs = 20_000;

export async function runSetAddress(
  addresses: readonly string[],
  options: SetAddressOptions,
): Promise<ExitCode> {
  const requested = parseRequestedAddresses(addresses, options.replicationHost ?? []);
  const networks = (options.network ?? []).map(checkedNetwork);
  const local = localOf(options);
  const { path } = local.directory;
  if (!(await awaitLocalWorker(path)))
    throw refused(`no worker runs for the server in ${path}`, [
      `Start it (${howTo('start-worker', localPlatform(path))}), then run this again.`,
    ]);
  const corrected = !hasPostmaster(path) ? await startServer(local, requested) : [];
  const sight = await readFirstState(local, corrected.length > 0);
  const { registry } = sight;
  const changes = changesFor(requested, registry);
  await refuseWrongServers(local, sight, changes);
  const edits = await editsFor(
    { ...local, directory: readGivenDirectory(path) },
    registry,
    changes,
    namesIn(requested),
    networks,
  );
  corrected.push(...make(edits));
  await reloadBySignal(path);
  const others = (await readGivenChanges(path).catch(() => [])).filter(
    ({ name }) => !namesIn(requested).includes(name),
  );
  await writeGivenChanges(path, [...others, ...changes.map((one) => ({ ...one, givenAt: Date.now() }))]);
  const servers = serversOf(registry).map((server) => moved(server, changes));
  const mentions = oldMentions(
    readGivenDirectory(path),
    servers.map(({ conninfo }) => conninfo),
    changes.flatMap(({ from }) => hostsIn(from)),
    servers.flatMap((server) => hostsIn(addressIn(server))),
  );
  for (const mention of mentions) printStderr(`warning: an old address remains in ${mention}`);
  const outcome = await untilSettled(local, changes, options.timeout);
  if (options.json === true) printJson({ ...outcome, corrected, old_addresses: mentions });
  else show(outcome);
  return exitCodes.done;
}

function localOf(options: SetAddressOptions): Local {
  const until = performance.now() + parseTimeout(options);
  const given = conninfoOf(options);
  const directory =
    options.dataDirectory === undefined ? localDirectory(given) : readGivenDirectory(options.dataDirectory);
  if (directory === null)
    throw wrongUsage('found no data directory of that server on this host', [
      'Run this on the host of each node and replica, as root or as the owner of the server; -D names its data directory.',
    ]);
  const name =
    lastValue(directory.contents.entries, 'pg_keeper.node_name') ?? process.env['PGKEEPER_NODE_NAME'] ?? null;
  return { directory, conninfo: conninfoOfServer(directory, given), name, until };
}

function hostsIn({ host, hostaddr, replicationHost }: Address): readonly string[] {
  return [hostaddr ?? host ?? [], replicationHost ?? []].flat().filter((one) => !one.startsWith('/'));
}

function make(edits: readonly Edit[]): string[] {
  for (const edit of edits) {
    edit.make();
    printStderr(edit.text);
  }
  return edits.map(({ text }) => text);
}

/** A server does not start if it can listen at none of its addresses. Returns the corrections. */
async function startServer(
  { directory, name }: Local,
  { places, replicationHosts }: RequestedAddresses,
): Promise<string[]> {
  const host = places.get(name ?? '')?.host;
  const wanted = [host ?? [], replicationHosts.get(name ?? '') ?? []].flat();
  const known = host === undefined ? undefined : knownNodes(directory.path).find((one) => one.name === name);
  const corrected = make(
    await listenEdits(directory, wanted, known === undefined ? [] : hostsIn(addressIn(known))),
  );
  if (isMarkedStopped(directory.path)) {
    printStderr(`starting the server in ${directory.path}`);
    // A master that finds no majority is killed. As a standby it waits for one, as after a boot.
    if (!existsSync(join(directory.path, 'standby.signal')))
      bareControl(() => directory.path).markFenced(holdNames);
    markStarting(directory.path);
  }
  return corrected;
}

async function lookAt({ conninfo }: Local): Promise<LocalState> {
  const sight = await withSession(conninfo, ({ client }) => readServerState(client, undefined));
  const { registry } = sight;
  if (registry === null)
    throw refused('this role finds no registry in that database', ['Name the database of pgkeeper with -d.']);
  return { ...sight, registry };
}

/** Waits for a server that is starting. The worker starts one that has crashed. */
async function readFirstState(local: Local, wasCorrected: boolean): Promise<LocalState> {
  for (const startBy = performance.now() + startTimeoutMs; ; await delay(pollMs)) {
    try {
      return await lookAt(local);
    } catch (error) {
      if (
        !(error instanceof ConnectionFailure) ||
        ['auth', 'missing-database', 'tls', 'local'].includes(error.kind)
      )
        throw error;
      if (performance.now() < Math.min(local.until, error.kind === 'starting-up' ? local.until : startBy))
        continue;
      throw new CommandFailure(error.exitCode, error.message, [
        `Start the server${wasCorrected ? ' again' : ''} (${howTo('start-server', localPlatform(local.directory.path))}). Then run this again.`,
      ]);
    }
  }
}

function proofsOf({ name }: Local, { registry, run }: LocalState, changes: readonly AddressChange[]) {
  return Promise.all(
    serversOf(registry).map(async (server) => ({
      server,
      proof: await proveAddress(registry, server, changes, server.name === name ? run : null),
    })),
  );
}

async function refuseWrongServers(
  local: Local,
  sight: LocalState,
  changes: readonly AddressChange[],
): Promise<void> {
  for (const { server, proof } of await proofsOf(local, sight, changes))
    if (proof.kind === 'wrong' && changes.some(({ name }) => name === server.name))
      throw refused(proof.why, [
        'No address was changed. Correct the addresses, or stop the server that is not meant.',
      ]);
}

async function editsFor(
  { directory, name }: Local,
  registry: Registry,
  changes: readonly AddressChange[],
  names: readonly string[],
  networks: readonly string[],
): Promise<readonly Edit[]> {
  // A witness opens no connection.
  const members = serversOf(registry).filter(({ kind }) => kind === 'node');
  const hostsOf = (wanted: (one: string) => boolean): readonly string[] =>
    members.filter((one) => wanted(one.name)).flatMap((one) => hostsIn(addressIn(moved(one, changes))));
  const own = hostsOf((one) => one === name);
  const change = changes.find((one) => one.name === name);
  // A host name may be the same, and stand for a new address.
  const addresses = await resolveAddresses(hostsOf((one) => names.includes(one)));
  return [
    ...(change === undefined ? [] : await listenEdits(directory, own, hostsIn(change.from))),
    ...hbaEdits(directory, addresses, await resolveAddresses(own), networks),
  ];
}

async function untilSettled(
  local: Local,
  changes: readonly AddressChange[],
  timeout: string,
): Promise<Outcome> {
  let last = { key: '', since: 0, isShown: false };
  for (; ; await delay(pollMs)) {
    const found = await progressOf(local, changes).catch((error: unknown) => messageOf(error));
    const key = typeof found === 'string' ? found : `${found.state} ${found.waiting.map(({ name }) => name)}`;
    if (key !== last.key) last = { key, since: performance.now(), isShown: false };
    if (typeof found === 'string' && !last.isShown && performance.now() - last.since > explainAfterMs) {
      last.isShown = true;
      printStderr(`  waiting: ${found}`);
    }
    const isLate = performance.now() > local.until;
    if (typeof found !== 'string') {
      const waitMs = found.state === 'prepared' ? settleMs : found.paused ? resumeTimeoutMs : 0;
      if (isLate || performance.now() - last.since >= waitMs) return found;
    } else if (isLate)
      throw new CommandFailure(
        exitCodes.timeout,
        `the new addresses are not in use after ${timeout}: ${found}`,
        ['The worker keeps trying. See pgkeeper status and the logs of the workers.'],
      );
  }
}

/** Returns a sentence if there is only to wait. */
async function progressOf(local: Local, changes: readonly AddressChange[]): Promise<Outcome | string> {
  const sight = await lookAt(local);
  const isKnownTo = ({ registry, notice }: ServerState): boolean =>
    notice !== null || (registry !== null && !changes.some((one) => isOpen(one, registry)));
  if (!isKnownTo(sight)) return 'the worker on this host has not taken them; see its log';
  const waiting: Outcome['waiting'][number][] = [];
  let masters: Registry | null = null;
  for (const { server, proof } of await proofsOf(local, sight, changes)) {
    const { name, kind } = server;
    const isOwnChange = name === local.name && changes.some((one) => one.name === name);
    if (proof.kind !== 'proven' && isOwnChange)
      return sight.timeline === null
        ? proof.why
        : `${proof.why}; if listen_addresses has changed, restart the master: pgkeeper restart --pending`;
    if (proof.kind !== 'proven') waiting.push({ name, why: proof.why });
    else if (kind === 'node' && !isKnownTo(proof.sight))
      waiting.push({ name, why: `${name} does not have the new addresses` });
    else if (proof.sight.timeline !== null && proof.sight.registry?.master === name)
      masters = proof.sight.registry;
  }
  const registry = masters;
  if (registry !== null && !changes.some((one) => isOpen(one, registry)) && (await hasMaster(registry))) {
    const isWhole = waiting.length > 0 || isMembershipSettled(registry);
    // A delayed replica keeps the addresses until it has replayed the change.
    const isDone = sight.notice === null || replicaNamed(registry, local.name ?? '') !== undefined;
    if (isWhole && isDone)
      return { state: 'recorded', master: registry.master, paused: pauseOf(registry) !== null, waiting };
  }
  if (waiting.length > 0)
    return { state: 'prepared', master: null, paused: pauseOf(sight.registry) !== null, waiting };
  return registry === null ? 'no master has been elected' : `${registry.master} has not recorded them`;
}

async function hasMaster({ nodes, master }: Registry): Promise<boolean> {
  const conninfo = nodes.find(({ name }) => name === master)?.conninfo;
  const cluster =
    conninfo === undefined ? null : await withSession(conninfo, (session) => pollCluster(session));
  return (
    cluster !== null && masterOf(cluster) !== null && workerStateOf(cluster, master ?? '')?.role === 'master'
  );
}

function show({ state, master, paused, waiting }: Outcome): void {
  print(
    state === 'recorded'
      ? `the registry has the new addresses; the master is ${master}`
      : 'this host has the new addresses; the registry does not have all of them yet',
  );
  for (const { why } of waiting) print(`  ${why}`);
  if (waiting.length > 0)
    print(
      `Next, run the same command on the host of each node and replica that is left. On the host of a witness, correct listen_addresses and pg_hba.conf.`,
    );
  if (state === 'recorded') printStderr(staleProxyAdvice('the new addresses'));
  if (state === 'recorded' && paused)
    printStderr('warning: the cluster is still paused; to switch failover on, run pgkeeper resume');
}
