/**
 * Lists every check, for `pgkeeper check` and for the workers. The order is that of the command's output. The
 * diagnosis of the poll runs between the two lists.
 */

import { repositoryFindings } from '../backup/checks/repositories.js';
import type { Session } from '../cluster/connection/session.js';
import type { Finding } from '../cluster/diagnosis/finding.js';
import { ownWorkerFindings } from '../cluster/diagnosis/prerequisites/agreement.js';
import { loginDemandFindings } from '../cluster/diagnosis/prerequisites/login-demands.js';
import { sharedBuffersAdvice } from '../cluster/diagnosis/prerequisites/shared-buffers.js';
import { workerGraceFindings } from '../cluster/diagnosis/prerequisites/worker-grace.js';
import type { ClusterPoll } from '../cluster/polls/cluster-poll.js';
import type { MoveFacts } from '../cluster/polls/move-facts.js';
import { recordIn } from '../cluster/polls/read-failure.js';
import { ruleFileFaults } from '../cluster/requests/next-start.js';
import { majorOfNumber } from '../core/formats/postgres-versions.js';
import type { Registry } from '../core/model/types.js';
import { manualProxyAdvice } from '../proxy/checks/manual-proxies.js';
import { poolLoginFindings } from '../proxy/checks/pool-login.js';
import { poolSafetyFindings } from '../proxy/checks/pool-safety.js';
import { poolTlsFindings } from '../proxy/checks/pool-tls.js';
import { poolVerificationFindings } from '../proxy/checks/pool-verification.js';
import { poolFindings } from '../proxy/checks/pools.js';
import type { LoadedSettings } from '../settings/load.js';
import { abilityOf } from '../text/failover-effect.js';
import { clientRuleFindings } from './client-rules.js';
import { collationFindings } from './collations.js';
import { copyRoomAdvice } from './copy-room.js';
import { deniedRoleFindings } from './denied-roles.js';
import { formerMasterFindings } from './former-masters.js';
import { guardFindings } from './guard.js';
import { directoryFindings, settingFindings } from './host.js';
import { lostSettingFindings } from './lost-lines.js';
import { missingPartFindings } from './missing/missing.js';
import { unitFileFindings } from './missing/unit-files.js';
import { nextStartFindings, startWarning } from './next-start.js';
import { openAccessFindings } from './open-access.js';
import { openListenerFindings } from './open-listeners.js';
import type { Peers } from './peers.js';
import { publicationFindings } from './publications.js';
import { replicaFindings } from './replicas.js';
import { replicationHostFindings } from './replication-hosts.js';
import { type Local, serverFindings } from './servers.js';
import { tokenFileFindings } from './token-file.js';
import { unitFindings } from './unit.js';

/** What a check can read without a poll of the other nodes. */
export interface HostInput {
  readonly session: Session;
  readonly settings: LoadedSettings;
  readonly name: string;
  /** Null if the server runs on another host. */
  readonly postmaster: number | null;
  readonly inRecovery: boolean;
  readonly registry: Registry | null;
}

/** `cluster` is null until a node is registered. */
export interface ServerInput extends HostInput, Local {
  readonly cluster: ClusterPoll | null;
  readonly peers: Peers;
}

export interface ClusterInput extends ServerInput {
  readonly cluster: ClusterPoll;
}

export interface SearchedInput extends ClusterInput {
  readonly moveFacts: MoveFacts;
}

export interface DiagnosedInput extends SearchedInput {
  readonly diagnosed: readonly Finding[];
}

type Run<Input> = (input: Input) => readonly Finding[] | Promise<readonly Finding[]>;

/** `worker` says which workers run the check too. They keep only the faults that it finds. */
export type Check<Input> =
  | { readonly worker: 'every-host'; readonly run: Run<Input>; readonly runInWorker: Run<HostInput> }
  | { readonly worker: 'master'; readonly run: Run<Input>; readonly runInWorker: Run<SearchedInput> }
  | { readonly worker: 'never'; readonly run: Run<Input> };

const onEveryHost = (run: Run<HostInput>): Check<HostInput> => ({
  worker: 'every-host',
  run,
  runInWorker: run,
});
const onMaster = (run: Run<SearchedInput>): Check<SearchedInput> => ({
  worker: 'master',
  run,
  runInWorker: run,
});

/** The data directory, if the server runs on this host. */
function directoryHere({ postmaster, settings }: HostInput): string | null {
  return postmaster === null ? null : settings.dataDirectory;
}

/** A check that needs the server's files, and finds nothing from another host. */
function withDirectory<Input extends HostInput>(
  run: (input: Input, dataDirectory: string) => ReturnType<Run<Input>>,
): Run<Input> {
  return (input) => {
    const dataDirectory = directoryHere(input);
    return dataDirectory === null ? [] : run(input, dataDirectory);
  };
}

function nextStart(input: HostInput, cluster: ClusterPoll | null): Promise<readonly Finding[]> {
  const { session, settings, name } = input;
  const dataDirectory = directoryHere(input);
  const here = dataDirectory === null ? null : { ...settings.settings, name, dataDirectory };
  return nextStartFindings(cluster, session.conninfo, here);
}

const unitFiles = withDirectory<HostInput>(({ name }, directory) => unitFileFindings(name, directory));

/** These work also before a node is registered. */
export const serverChecks: readonly Check<ServerInput>[] = [
  onEveryHost(({ settings, name }) => settingFindings(settings, name)),
  {
    worker: 'master',
    run: (input) => serverFindings(input, input.cluster, input.peers.facts),
    // A standby's own worker reports what harms a failover to it.
    runInWorker: async (input) =>
      (await serverFindings(input, input.cluster, input.peers.facts)).filter(
        ({ node, failover }) => node === input.name || abilityOf(failover) === undefined,
      ),
  },
  // The master's worker reports these in any case, because they make its result partial.
  { worker: 'never', run: ({ peers }) => peers.failed },
  // Only details of those failures.
  {
    worker: 'never',
    run: ({ session, cluster, peers }) =>
      cluster === null ? [] : deniedRoleFindings(session, cluster, peers.facts),
  },
  onEveryHost(withDirectory(({ name }, directory) => directoryFindings(name, directory))),
  // Advice only.
  {
    worker: 'never',
    run: withDirectory(async ({ settings, name, facts, cluster }, dataDirectory) => [
      ...sharedBuffersAdvice(facts),
      ...(cluster?.nodes.some(({ voter }) => voter.name === name)
        ? manualProxyAdvice(name, settings.settings ?? {})
        : []),
      ...(await copyRoomAdvice(name, dataDirectory)),
      ...tokenFileFindings(name, settings.settings?.http?.tokenFile ?? null),
    ]),
  },
  {
    worker: 'every-host',
    run: (input) => nextStart(input, input.cluster),
    runInWorker: withDirectory(async (input) => [
      ...(await nextStart(input, null)),
      // A role that may not read the rules is no fault.
      ...(await ruleFileFaults(input.session.client).catch(() => [])).map((text) =>
        startWarning(input.name, text),
      ),
    ]),
  },
  // proxy/jobs/pool-watch.ts does this once a minute.
  {
    worker: 'never',
    run: ({ settings, name, session, cluster }) => poolFindings(settings, name, session, cluster),
  },
];

export const clusterChecks: readonly Check<DiagnosedInput>[] = [
  // Warnings only.
  {
    worker: 'never',
    run: ({ cluster, peers, diagnosed }) =>
      replicaFindings(
        cluster,
        peers.facts.find(({ inRecovery }) => !inRecovery),
        diagnosed,
      ),
  },
  // daemon/jobs/second-master-watch.ts looks for these.
  { worker: 'never', run: ({ session, cluster }) => formerMasterFindings(session, cluster.registry) },
  onEveryHost(({ postmaster, name, inRecovery, settings, registry }) =>
    registry === null
      ? []
      : guardFindings(postmaster, { name, inRecovery }, settings.dataDirectory, registry),
  ),
  {
    worker: 'every-host',
    run: async (input) => {
      const ofUnits = await unitFindings(
        input.postmaster,
        input.name,
        input.settings,
        input.cluster.registry,
      );
      return ofUnits.some(({ level }) => level !== 'ok')
        ? ofUnits
        : [...ofUnits, ...(await unitFiles(input))];
    },
    runInWorker: unitFiles,
  },
  // Compares the command's settings with the worker's.
  { worker: 'never', run: ({ settings, cluster }) => ownWorkerFindings(settings, cluster) },
  // Each worker watches the files of its own server.
  { worker: 'never', run: ({ session, cluster }) => lostSettingFindings(session, cluster) },
  onEveryHost(
    withDirectory(({ session, name }, directory) => missingPartFindings(session.client, name, directory)),
  ),
  // Warnings only.
  {
    worker: 'never',
    run: withDirectory(({ name, settings, diagnosed }, directory) =>
      repositoryFindings(name, directory, settings.settings?.backupCommand ?? '', diagnosed),
    ),
  },
  onMaster(({ cluster }) => workerGraceFindings(cluster)),
  onMaster(({ cluster }) => replicationHostFindings(cluster)),
  onMaster(({ moveFacts }) => collationFindings(moveFacts)),
  onMaster(({ cluster }) => clientRuleFindings(cluster)),
  {
    worker: 'master',
    run: ({ session, name, unread }) =>
      poolLoginFindings(session.client).catch(recordIn(unread, name, "the pools' role", [])),
    runInWorker: ({ session }) => poolLoginFindings(session.client),
  },
  onMaster(({ settings, name, session, cluster }) =>
    poolTlsFindings(settings, name, session, cluster.registry),
  ),
  onMaster(({ settings, session, cluster }) => poolSafetyFindings(settings, session, cluster)),
  // Warnings only.
  {
    worker: 'never',
    run: ({ cluster, facts }) => loginDemandFindings(cluster, majorOfNumber(facts.versionNum)),
  },
  {
    worker: 'never',
    run: ({ settings, session, cluster }) => poolVerificationFindings(settings, session, cluster.registry),
  },
  // Advice only.
  { worker: 'never', run: ({ name, session }) => openAccessFindings(name, session.client) },
  { worker: 'never', run: ({ name, session }) => publicationFindings(name, session.client) },
  // An upgrade must raise no alert, so the workers leave this out.
  {
    worker: 'never',
    run: ({ cluster, name, settings }) =>
      openListenerFindings(cluster, settings.settings?.http?.tokenFile ? name : null),
  },
];

/** Runs them one after the other, because they share a session. */
export async function runInOrder<Input>(
  runs: readonly Run<Input>[],
  input: Input,
): Promise<readonly Finding[]> {
  const found: Finding[] = [];
  for (const run of runs) found.push(...(await run(input)));
  return found;
}
