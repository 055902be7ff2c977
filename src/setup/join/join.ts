/** `pgkeeper join`: adds this host to a cluster, as a copy of the master or with the standby that it has. */

import { join as joinPath } from 'node:path';
import { type Session, withSession } from '../../cluster/connection/session.js';
import { localCause } from '../../cluster/polls/why-not-streaming.js';
import { warnOfMissingPermit } from '../../cluster/requests/membership.js';
import { waitForVote } from '../../cluster/requests/vote-wait.js';
import { withKeywords } from '../../core/formats/conninfo.js';
import { holdNames, type Quorum } from '../../core/model/types.js';
import { isAutoList } from '../../core/replication/sync-plan.js';
import { backupEnding } from '../../host/machine/marked-block.js';
import { makeDataDirectory } from '../../host/machine/new-server.js';
import { nodeRequestOf } from '../../host/machine/options.js';
import { storePassword } from '../../host/machine/password.js';
import { dryRunEnd, runStepsAs, type Step, showPlan } from '../../host/machine/plan.js';
import { restartOwedText } from '../../host/node/gate-setting.js';
import { endIdleWorker } from '../../host/node/idle-worker.js';
import { isRunning, refuseRestartWithoutConsent, stopServer } from '../../host/node/local-server.js';
import {
  configurationStep,
  installSteps,
  register,
  replicationHostSteps,
  workerSteps,
} from '../../host/node/node-steps.js';
import { CopyDisplay } from '../../host/standby/copy-display.js';
import { KeptWal } from '../../host/standby/kept-wal.js';
import { copyStandby } from '../../host/standby/standby-copy.js';
import { readReplayProgress, streamOn, untilStreaming } from '../../host/standby/streaming.js';
import { readUntil } from '../../poll-until.js';
import { parseTarget } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import { changeConfiguration } from '../../process/configuration-change.js';
import { canReplace } from '../../process/copy/replacement.js';
import { claimDataDirectory, releaseDataDirectory } from '../../process/single-worker.js';
import { parseSetting, settingsTable } from '../../settings/settings.js';
import { shellWord } from '../../terminal/command-advice.js';
import { askYesNo } from '../../terminal/confirmation.js';
import { CommandFailure, type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { formatBytes, printJson, printStderr } from '../../terminal/output.js';
import { isSupervised } from '../../terminal/supervisor.js';
import { staleProxyAdvice } from '../../text/proxy-advice.js';
import { parseBoolean } from '../../text/setting-values.js';
import { type HostSteps, hostSetupJson } from '../host-setup/host-plan.js';
import { collationSteps } from './collations.js';
import { configure } from './configuration.js';
import { formerSlotSteps } from './former-slots.js';
import { askedParts, type HostJoinOptions, type JoinHostPlan, onlyNode, planJoinHost } from './host-setup.js';
import { forgetJoining, isUnusedCopy, markJoining } from './joining-mark.js';
import { findMissingSetup, missingLines, usableCloneCommand } from './missing-setup.js';
import { findProblems, showOverview } from './overview.js';
import { canNeverStream, tagLocalDataError } from './own-data.js';
import { type PreparedJoin, prepareJoin } from './preparation.js';
import { replicaSteps } from './replica.js';
import { type JoinOptions, onPresentMaster, withPassword } from './source.js';

export interface Outcome {
  voting: boolean;
  voters: number;
  quorum: Quorum;
  hasListener: boolean;
  /** The cluster is being set up: it has host_setup, and has never had a third node. */
  awaitsThirdNode: boolean;
  synchronous: string;
  /** Keeps the WAL on the master from the start of the copy until the standby streams. */
  keptWal: KeptWal | null;
}

export async function runJoin(options: HostJoinOptions): Promise<ExitCode> {
  const prepared = await prepareJoin(options);
  const host = await planJoinHost(prepared, options);
  const ready = { ...prepared, taken: { ...prepared.taken, ...host.taken } };
  const { dataDirectory } = ready.server;
  const { steps, outcome } = planJoin(ready, options, host);
  const role = isMaster(ready, options) ? 'the master' : 'the standby';
  const what = ready.copies ? `a copy of ${ready.source.master.name}` : role;
  const restartFor = restartReasons(ready, host);
  const asks =
    (ready.replacesUnused && options.force !== true) || (restartFor.length > 0 && options.restart !== true);
  showPlan(`Plan for ${options.name}, ${what} in ${dataDirectory}:`, asks || options.dryRun ? steps : [], [
    ...ready.notes,
    ...host.notes,
  ]);
  if (options.dryRun === true) {
    if (options.json === true)
      printJson({
        ...joinJson(ready, options, steps, outcome),
        ...hostSetupJson(host),
        missing: [],
        problems: null,
      });
    printStderr(dryRunEnd);
    return exitCodes.done;
  }
  if (ready.replacesUnused && options.force !== true && !(await askYesNo('Replace that server?')))
    throw refused(`${dataDirectory} is not empty: it holds an unused server; nothing was changed`, [
      'Add --force to replace it.',
    ]);
  if (restartFor.length > 0) await refuseRestartWithoutConsent(options, restartFor.join(', '));
  await runStepsAs(ready.owner, steps).finally(() => outcome.keptWal?.end());
  const missing = await findMissingSetup(ready, host.parts);
  const problems = host.parts.length === 0 ? null : findProblems(ready);
  if (options.json === true)
    printJson({ ...joinJson(ready, options, steps, outcome), ...hostSetupJson(host), missing, problems });
  reportJoin(ready, options, outcome);
  if (host.parts.length > 0 && options.json !== true) showOverview(ready, problems, outcome.awaitsThirdNode);
  if (!isMaster(ready, options)) adviseNext(ready, options, outcome, host);
  for (const line of missingLines(missing)) printStderr(line);
  if (
    options.nodeOnly === true &&
    askedParts(ready).length > 0 &&
    missing.some(({ kind }) => kind !== 'extension')
  )
    printStderr('Or run this join again without --node-only, which needs no new copy.');
  await reportOwedRestart(ready);
  return exitCodes.done;
}

/** Asks the server, because this command or an interrupted one may have restarted it. */
export async function reportOwedRestart({ mayOweRestart, conninfo, source }: PreparedJoin): Promise<void> {
  if (!mayOweRestart) return;
  const sql = `select where current_setting('pg_keeper.gate_state', true) <> ''`;
  const hasGate = await withSession(
    withPassword(conninfo, source.password),
    async ({ client }) => (await client.query(sql)).rows.length > 0,
  ).catch(() => false);
  if (!hasGate) printStderr(restartOwedText);
}

function restartReasons({ needsRestart }: PreparedJoin, { restartFor }: JoinHostPlan): readonly string[] {
  return [...(needsRestart ? ['listen_addresses'] : []), ...restartFor];
}

/** The command was repeated on a node that has become master. The steps then only put back what is gone, such as a unit. */
function isMaster({ source }: PreparedJoin, { name }: JoinOptions): boolean {
  return source.master.name === name;
}

/** The steps fill in `outcome`. */
export function planJoin(
  ready: PreparedJoin,
  options: JoinOptions,
  host: JoinHostPlan = onlyNode,
): { readonly steps: readonly Step[]; readonly outcome: Outcome } {
  const outcome: Outcome = {
    voting: false,
    voters: 0,
    quorum: 'auto',
    hasListener: false,
    awaitsThirdNode: false,
    synchronous: '',
    keptWal: null,
  };
  const steps = [
    ...host.first,
    ...serverSteps(ready, options, outcome, host),
    ...registrySteps(ready, options, outcome, host),
    ...formerSlotSteps(ready, options),
    ...host.last,
  ];
  return { steps, outcome };
}

export function joinJson(
  ready: PreparedJoin,
  options: JoinOptions,
  steps: readonly Step[],
  outcome: Outcome,
): object {
  return {
    node: options.name,
    dataDirectory: ready.server.dataDirectory,
    conninfo: withKeywords(ready.conninfo, { password: null }),
    copied: ready.copies,
    voting: outcome.voting,
    replica: ready.replica !== null,
    plan: steps.map(({ text }) => text),
    dryRun: options.dryRun === true,
  };
}

function serverSteps(
  ready: PreparedJoin,
  options: JoinOptions,
  outcome: Outcome,
  host: JoinHostPlan,
): readonly Step[] {
  const { source, server, owner, passfile, copies, origin, settings } = ready;
  const { dataDirectory } = server;
  const { password } = source;
  const steps: Step[] = [];
  if (ready.endsWorker)
    steps.push({
      text: 'take the place of the stopped node',
      run: async () => {
        await endIdleWorker(dataDirectory);
        if (!(await claimDataDirectory(dataDirectory)))
          throw refused(`a worker runs on ${dataDirectory} again`);
      },
    });
  if (ready.replacesUnused)
    steps.push({
      text: `stop the unused server in ${dataDirectory}; its data will be ${canReplace(dataDirectory) ? 'moved aside' : 'removed'}`,
      run: async () => void (await stopServer(server)),
    });
  if (passfile !== null && password !== undefined)
    steps.push({
      text: `keep the password of ${source.role} in ${passfile}`,
      run: () => storePassword(owner, passfile, source.role, password),
      isPreparatory: true,
    });
  const configuration = `the master's ${copies ? '' : 'pg_keeper.* '}settings, pg_hba.conf and pg_ident.conf`;
  const command = copies ? usableCloneCommand(ready, options, host) : '';
  const method = command === '' ? '' : ' with clone_command';
  if (copies)
    steps.push({
      text: `copy ${source.master.name} (${formatBytes(origin.bytes) ?? 'size unknown'})${method}, and take over ${configuration}`,
      run: () => copy(ready, options, outcome, command),
    });
  else if (!isMaster(ready, options))
    steps.push({
      text: `stream from ${source.master.name} as ${options.name}, and take over ${configuration} (copies: *${backupEnding})`,
      run: () => configure(ready, options.name, dataDirectory),
    });
  else if (Object.keys(nodeRequestOf(options).settings).length > 0 || ready.needsRestart)
    steps.push({
      text: 'write the settings of this node',
      run: () => configure(ready, options.name, dataDirectory),
    });
  return [
    ...steps,
    ...installSteps(server),
    configurationStep(server, {
      owner,
      settings,
      runs: !copies && isRunning(dataDirectory),
      restartFor: restartReasons(ready, host),
    }),
  ];
}

async function copy(
  ready: PreparedJoin,
  options: JoinOptions,
  outcome: Outcome,
  command: string,
): Promise<void> {
  const { origin, target, server, owner } = ready;
  const { dataDirectory } = target;
  makeDataDirectory(owner, dataDirectory);
  await claimDataDirectory(dataDirectory);
  outcome.keptWal = await KeptWal.on(origin.conninfo, dataDirectory);
  const plan = { checkpoint: 'fast', slot: null, rateLimit: null, tablespaces: [], settings: {} } as const;
  const { name } = options;
  // The old configuration of a replaced node is not kept: the plan was made for the master's.
  const place = { ...target, systemIdentifier: '' };
  const keepOld = ready.isRegistered || !(await isUnusedCopy(dataDirectory, name, origin.conninfo));
  if (!keepOld)
    printStderr(
      `${dataDirectory} holds the copy of an earlier attempt, and ${ready.source.master.name} has all of it: it is not kept`,
    );
  const request = {
    ...plan,
    name,
    binDirectory: server.binDirectory,
    command,
    isCommandGiven: options.cloneCommand !== undefined,
    keepOld,
    configure: (folder: string) => {
      // The copy's value has the password, which the first edit would save in a file that every backup takes.
      changeConfiguration(joinPath(folder, 'postgresql.auto.conf'), { primary_conninfo: null });
      configure(ready, name, folder);
      if (ready.replica === null) markJoining(folder, name);
    },
  };
  const { old } = await copyStandby(origin, place, request, new CopyDisplay());
  if (old !== null) printStderr(`the old data is in ${old}; remove it when you do not need it any more`);
  releaseDataDirectory(dataDirectory);
}

function registrySteps(
  ready: PreparedJoin,
  options: JoinOptions,
  outcome: Outcome,
  { beforeRegistration }: HostSteps,
): readonly Step[] {
  const { source, server, conninfo } = ready;
  const { name } = options;
  if (ready.replica !== null) return replicaSteps(ready, options, ready.replica);
  const { host, port } = parseTarget(conninfo);
  const withCause = async (error: unknown): Promise<never> =>
    Promise.reject(await tagLocalDataError(error, ready));
  return [
    ...(isMaster(ready, options)
      ? []
      : [
          { text: 'wait until it streams', run: () => untilItStreams(ready, name).catch(withCause) },
          ...collationSteps(ready, options),
        ]),
    ...beforeRegistration,
    ...workerSteps(server),
    {
      text: `register ${name} at ${host}:${port}`,
      run: async () => {
        await onPresentMaster(source, (session) => register(session, options, conninfo)).catch(withCause);
        forgetJoining(server.dataDirectory);
      },
    },
    {
      text: 'wait for its vote',
      run: () => onPresentMaster(source, (session) => untilItCounts(session, ready, name, outcome)),
    },
    ...replicationHostSteps(options, (work) => onPresentMaster(source, work)),
  ];
}

async function untilItStreams(ready: PreparedJoin, name: string): Promise<void> {
  const { origin, server, source, conninfo } = ready;
  const session = new KeptSession('pgkeeper');
  await untilStreaming({
    name,
    poll: () => streamOn(session, origin.conninfo, name),
    hints: [],
    cannotStream: () => canNeverStream(ready),
    cause: () => localCause(server.dataDirectory, withPassword(conninfo, source.password)),
    progress: () => readReplayProgress(server.dataDirectory),
    timeoutMs: server.timeoutMs,
  }).finally(() => session.end());
}

const membersSql = `select jsonb_array_length(voters) as voters,
  coalesce(current_setting('pg_keeper.auto_sync', true), '') as auto, current_setting('synchronous_standby_names') as names,
  current_setting('pg_keeper.quorum', true) as quorum,
  current_setting('pg_keeper.http_listen', true) as listen,
  (select max(seqno) = 2 from pgkeeper.node_info) as second, sync_wish as wish,
  to_jsonb(sync_members) as members from pgkeeper.cluster_state`;

interface Members {
  readonly voters: number;
  readonly quorum: string | null;
  readonly listen: string | null;
  readonly second: boolean;
  readonly auto: string;
  readonly wish: string;
  readonly names: string;
  readonly members: readonly string[];
}

/** The master's worker first gives the node a vote, and then makes commits wait for it. */
async function untilItCounts(
  session: Session,
  ready: PreparedJoin,
  name: string,
  outcome: Outcome,
): Promise<void> {
  const [{ client }, { server }] = [session, ready];
  const waited = await waitForVote(client, name, true, server.timeoutMs);
  if (waited === 'timeout')
    throw new CommandFailure(exitCodes.timeout, `${name} is registered, but has no vote yet`, [
      'pgkeeper status shows why.',
    ]);
  outcome.voting = waited === 'done';
  const read = async (): Promise<Members> => (await client.query(membersSql)).rows[0] as Members;
  const isSettled = ({ auto, wish, names, members }: Members): boolean =>
    !(parseBoolean(auto) ?? isAutoList(wish)) ||
    (members.includes(name) && names !== holdNames && names.includes(name));
  const polling = { everyMs: 100, timeoutMs: outcome.voting ? syncTimeoutMs : 0 };
  const { voters, names, quorum, listen, second } = await readUntil(polling, read, isSettled);
  outcome.hasListener = parseSetting(settingsTable.httpListen, listen) !== null;
  outcome.quorum = parseSetting(settingsTable.quorum, quorum);
  outcome.voters = voters;
  outcome.awaitsThirdNode = second && voters === 2 && askedParts(ready).length > 0;
  outcome.synchronous = names === '' ? '' : `commits wait for ${names}`;
  // Containers join one after the other, and their number is not final.
  if (!isSupervised() && !outcome.awaitsThirdNode) await warnOfMissingPermit(session);
}

/** The worker reads the desired synchronous_standby_names every 5 s. */
const syncTimeoutMs = 15_000;

const twoNodeLimits: Readonly<Record<Quorum, string>> = {
  auto: "With two nodes, the loss of the master's host needs an operator or a fencing_command (docs/two-nodes.md).",
  strict: 'Two nodes with quorum = strict take no writes while either is lost.',
  survivor:
    'With two nodes and quorum = survivor, a network partition can give two masters, and lose writes.',
};

function twoNodesText(quorum: Quorum): string {
  return `${twoNodeLimits[quorum]}
Join a third node, or let any other PostgreSQL server vote as a witness:
  pgkeeper add-witness NAME CONNINFO     (docs/witness.md)`;
}

export function reportJoin(
  ready: PreparedJoin,
  options: JoinOptions,
  { voting, voters, synchronous }: Outcome,
): void {
  const [{ server, replica }, { name }] = [ready, options];
  if (isMaster(ready, options)) return printStderr(`\n${name} is a member already, and is the master.`);
  if (replica !== null)
    printStderr(`\n${name} has joined as a replica. It never votes, and is never promoted.`);
  else if (!voting)
    printStderr(`\n${name} is registered. It gets a vote once a worker runs beside the master.`);
  else
    printStderr(
      `\n${name} has joined: ${voters} voters; ${synchronous || 'synchronous replication is off'}.`,
    );
  if (server.services === null && !isSupervised())
    printStderr(
      `Start its worker, and keep it running: pgkeeper worker -D ${shellWord(server.dataDirectory)}`,
    );
}

function adviseNext(
  ready: PreparedJoin,
  { name }: JoinOptions,
  { voting, voters, quorum, hasListener, awaitsThirdNode }: Outcome,
  { parts }: JoinHostPlan,
): void {
  if (isSupervised()) return;
  // HAProxy needs the listener, so a cluster without one has no files of proxy-config.
  if (hasListener && ready.replica === null && !askedParts(ready).includes('pool'))
    printStderr(staleProxyAdvice(name));
  if (awaitsThirdNode)
    printStderr("Next: join the third host. With only two, the loss of the master's host needs an operator.");
  else if (voters === 2) printStderr(twoNodesText(quorum));
  else if (voting && parts.length > 0)
    printStderr(
      `Next: pgkeeper uri ${parts.includes('pool') ? '--pools' : '--driver NAME'} for your clients.`,
    );
  else if (voting)
    printStderr(
      'Next: pgkeeper check, and pgkeeper uri --driver NAME or pgkeeper proxy-config for your clients.',
    );
}
