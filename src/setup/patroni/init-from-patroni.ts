/** `pgkeeper init --from-patroni`: makes Patroni's leader the first node, without a restart. */
import { isIPv6 } from 'node:net';
import { addressOfHost, defaultNetwork, isInNetwork } from '../../host/machine/address.js';
import { nodeRequestOf } from '../../host/machine/options.js';
import { ownerFor } from '../../host/machine/owner.js';
import { dryRunEnd, showPlan } from '../../host/machine/plan.js';
import { betterDefaults } from '../../host/machine/server-settings.js';
import { withSuperuser } from '../../host/machine/superuser.js';
import { directoryAt, isStandby } from '../../host/node/local-server.js';
import { readDataMajor } from '../../process/data-version.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { initJson, initSteps } from '../init/init.js';
import { joinCommands } from '../init/join-commands.js';
import { type InitOptions, prepareInit } from '../init/preparation.js';
import { report } from '../init/report.js';
import { clusterVerdict, isSynchronous, type LeaderFacts } from './cluster-verdict.js';
import type { ClusterFacts, Inspection } from './inspect.js';
import { memberVerdict } from './member-verdict.js';
import {
  aroundPatroni,
  contextOf,
  factsOf,
  inspectForMove,
  type MoveOptions,
  refuseLossesWithoutConsent,
  refuseObstacles,
  runMove,
  serverLocationOf,
  showVerdict,
  verdictJson,
  wayBackOf,
  withSettings,
} from './move.js';
import { stopObstacles } from './stop-patroni.js';
import { combined, type Verdict } from './verdict.js';

export async function runInitFromPatroni(given: MoveOptions<InitOptions>): Promise<ExitCode> {
  const inspection = await inspectForMove(given);
  const { cluster } = inspection;
  const replacesPatroni = factsOf(inspection);
  const own: InitOptions = {
    ...serverLocationOf(inspection),
    ...given,
    dataDirectory: inspection.dataDirectory,
    name: inspection.name,
    replacesPatroni,
  };
  const verdict = cluster === null ? combined([]) : await verdictOf(inspection, cluster, own);
  const network = given.network ?? (cluster === null ? undefined : await networksOf(own, cluster));
  const options = {
    ...own,
    ...(network === undefined ? {} : { network }),
    set: withSettings(verdict.settings, own),
  };
  const ready = await prepareInit(options);
  const steps = aroundPatroni(inspection, ready.server, initSteps(ready, options), true);
  const wayBack = wayBackOf(inspection, ready.server);
  showVerdict(verdict);
  showPlan(
    `Plan for ${inspection.name}, Patroni's leader in ${inspection.dataDirectory}:`,
    options.dryRun ? steps : [],
    [...ready.notes, ...ready.gateAdvice],
  );
  if (options.dryRun !== true) {
    await refuseLossesWithoutConsent(verdict, given);
    await runMove(inspection, steps, wayBack);
  }
  const commands = joinCommands(ready, options, { patroniFile: inspection.file });
  if (options.json === true)
    printJson({ ...initJson(ready, options, steps, commands), ...verdictJson(verdict, wayBack) });
  if (options.dryRun === true) printStderr(dryRunEnd);
  else {
    report(ready, options, commands);
    if (cluster !== null)
      printStderr(['There is no failover until they have joined.', ...wayBack].join('\n'));
  }
  return exitCodes.done;
}

async function verdictOf(
  inspection: Inspection,
  cluster: ClusterFacts,
  options: InitOptions,
): Promise<Verdict> {
  // The flags count like --set.
  const given = {
    ...(options.cluster === undefined ? {} : { 'pg_keeper.cluster_name': options.cluster }),
    ...nodeRequestOf(options).settings,
  };
  const member = memberVerdict(inspection, cluster, { ...contextOf(inspection, options, false), given });
  refuseObstacles(member);
  const leader = cluster.members.find(({ role }) => role === 'leader')?.name;
  if (leader !== inspection.name || isStandby(inspection.dataDirectory))
    throw refused(`${inspection.name} is not Patroni's leader`, [
      leader === undefined
        ? 'If the leader has moved already, run pgkeeper join --from-patroni here. Otherwise wait for a leader.'
        : `Run this on ${leader}, and then pgkeeper join --from-patroni here.`,
    ]);
  const shared = clusterVerdict(cluster, await leaderFacts(inspection, options), given);
  const obstacles = [
    ...(await stopObstacles(inspection)),
    ...(options.async === true && isSynchronous(cluster.dynamic)
      ? ["--async: Patroni's synchronous_mode is on; switch it off there first"]
      : []),
  ];
  const verdict = combined([member, shared, { settings: given, obstacles }]);
  refuseObstacles(verdict);
  return verdict;
}

const factsSql = `select current_setting('max_slot_wal_keep_size') <> '-1' as "hasSlotLimit",
  current_setting('synchronous_standby_names') as "standbyNames",
  (select coalesce(json_agg(json_build_object('name', slot_name, 'isLogical', slot_type = 'logical', 'isActive', active,
      'failover', coalesce((to_jsonb(s) ->> 'failover')::boolean, false),
      'heldBytes', coalesce(pg_current_wal_lsn() - restart_lsn, 0)) order by slot_name), '[]')
    from pg_replication_slots s where not temporary and slot_name !~ '^pgkeeper_') as slots`;

async function leaderFacts({ dataDirectory }: Inspection, options: InitOptions): Promise<LeaderFacts> {
  const { username, dbname, replacesPatroni } = options;
  const login = { owner: ownerFor(dataDirectory), username, dbname, fallback: replacesPatroni?.superuser };
  const { rows } = await withSuperuser(directoryAt(dataDirectory), login, ({ client }) =>
    client.query(factsSql),
  );
  return {
    ...(rows[0] as Pick<LeaderFacts, 'hasSlotLimit' | 'standbyNames' | 'slots'>),
    major: readDataMajor(dataDirectory),
    usualSlotLimit: betterDefaults(dataDirectory)['max_slot_wal_keep_size'] ?? '',
  };
}

/** This host's subnet, and the address of each member that lies outside it. Undefined leaves the choice to `init`. */
async function networksOf(
  { host }: InitOptions,
  { members }: ClusterFacts,
): Promise<readonly string[] | undefined> {
  if (host === undefined) return undefined;
  const alone = (address: string): string => `${address}/${isIPv6(address) ? 128 : 32}`;
  const own = await addressOfHost(host);
  const networks = [
    await Promise.resolve(own)
      .then(defaultNetwork)
      .catch(() => alone(own)),
  ];
  for (const member of members) {
    const address = member.host === undefined ? own : await addressOfHost(member.host, '--network');
    if (!networks.some((network) => isInNetwork(address, network))) networks.push(alone(address));
  }
  return networks;
}
