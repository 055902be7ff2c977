/** `pgkeeper join --from-patroni`: makes a standby of Patroni a node, without a restart. */

import { formatConninfo, keywordOf } from '../../core/formats/conninfo.js';
import { dryRunEnd, showPlan } from '../../host/machine/plan.js';
import { directoryAt, isStandby } from '../../host/node/local-server.js';
import { refuseMaskedUnit } from '../../host/units/services.js';
import { lastValue } from '../../process/configuration-file.js';
import { debianUnit } from '../../process/systemd/installed-units.js';
import { nextStartFaults } from '../../settings/cluster/next-start.js';
import { type ExitCode, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { passwordInFile } from '../../terminal/given-password.js';
import { printJson, printStderr } from '../../terminal/output.js';
import { joinJson, planJoin, reportJoin, reportOwedRestart } from '../join/join.js';
import { prepareJoin } from '../join/preparation.js';
import type { JoinOptions } from '../join/source.js';
import { isOn, isSynchronous, twoVotersLoss } from './cluster-verdict.js';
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
import { compareRules, lostRuleText } from './own-rules.js';
import { stopObstacles } from './stop-patroni.js';
import { combined, type Verdict } from './verdict.js';
import { planVoters } from './voters.js';

export async function runJoinFromPatroni(
  given: MoveOptions<JoinOptions> & { readonly witness?: string },
): Promise<ExitCode> {
  const inspection = await inspectForMove(given);
  const { cluster, name, dataDirectory } = inspection;
  const own = { ...serverLocationOf(inspection), ...given, name, dataDirectory };
  const member = cluster === null ? combined([]) : await ownVerdict(inspection, cluster, own);
  if (cluster !== null && inspection.process !== null && !isOn(cluster.dynamic, 'pause'))
    return beforeInit(inspection, cluster, member, own);
  const options: JoinOptions = {
    ...own,
    from: given.from ?? upstreamOf(inspection),
    set: withSettings(member.settings, own),
    replacesPatroni: factsOf(inspection),
  };
  const ready = await prepareJoin(options);
  if (ready.copies)
    throw refused(`${name} is not a standby of the cluster of ${ready.source.master.name}`, [
      'Correct --from.',
    ]);
  const known = [name, ...[...ready.source.nodes, ...ready.source.replicas].map((node) => node.name)];
  const remaining = (cluster?.members ?? []).map((one) => one.name).filter((one) => !known.includes(one));
  const voters = await planVoters(ready, {
    remaining: remaining.length,
    witness: given.witness,
    isSynchronous: isSynchronous(cluster?.dynamic ?? {}),
  });
  const lostRules = ready.lostRules.map(lostRuleText);
  const verdict = cluster === null ? member : combined([member, { lost: [...lostRules, ...voters.lost] }]);
  const { steps: ordinary, outcome } = planJoin(ready, options);
  const steps =
    cluster === null
      ? ordinary
      : [...aroundPatroni(inspection, ready.server, [...voters.before, ...ordinary], false), ...voters.after];
  const wayBack = wayBackOf(inspection, ready.server);
  showVerdict(verdict);
  showPlan(
    `Plan for ${name}, Patroni's standby in ${dataDirectory}:`,
    options.dryRun ? steps : [],
    ready.notes,
  );
  if (options.dryRun !== true) {
    await refuseLossesWithoutConsent(verdict, given);
    await runMove(inspection, steps, wayBack);
  }
  if (options.json === true)
    printJson({
      ...joinJson(ready, options, steps, outcome),
      ...verdictJson(verdict, wayBack),
      remaining,
      paused: voters.isPaused(),
    });
  if (options.dryRun === true) printStderr(dryRunEnd);
  else {
    reportJoin(ready, options, outcome);
    if (cluster !== null) printStderr([...nextLines(remaining, voters.isPaused()), ...wayBack].join('\n'));
    await reportOwedRestart(ready);
  }
  return exitCodes.done;
}

async function ownVerdict(
  inspection: Inspection,
  cluster: ClusterFacts,
  options: Omit<JoinOptions, 'from'>,
): Promise<Verdict> {
  const verdict = combined([
    memberVerdict(inspection, cluster, contextOf(inspection, options, options.replica === true)),
    { obstacles: await stopObstacles(inspection) },
  ]);
  refuseObstacles(verdict);
  if (inspection.process !== null && !isStandby(inspection.dataDirectory))
    throw refused(`${inspection.name} is no standby`, ['On the leader, run pgkeeper init --from-patroni.']);
  return verdict;
}

/** `init` pauses Patroni. Before that, a dry run can still show what this member would lose. */
async function beforeInit(
  inspection: Inspection,
  { members }: ClusterFacts,
  own: Verdict,
  options: Omit<JoinOptions, 'from'>,
): Promise<ExitCode> {
  const leader = members.find(({ role }) => role === 'leader')?.name ?? 'the leader';
  if (options.dryRun !== true)
    throw refused('Patroni is not paused, so it may still change the leader; nothing was changed', [
      `Run pgkeeper init --from-patroni on ${leader} first. If that is done, somebody has resumed Patroni: pause it at once.`,
    ]);
  if (options.passwordFile !== undefined) passwordInFile(options.passwordFile);
  if (options.service) refuseMaskedUnit(debianUnit(directoryAt(inspection.dataDirectory).configFile));
  const leavesTwo = options.replica === true && members.length === 3;
  const verdict = combined([
    own,
    await compareRules(inspection, () => upstreamOf(inspection)),
    {
      warnings: (await nextStartFaults({ dataDirectory: inspection.dataDirectory })).map(({ text }) => text),
    },
    { lost: leavesTwo ? [twoVotersLoss] : [] },
  ]);
  showVerdict(verdict);
  if (options.json === true)
    printJson({
      node: options.name,
      dataDirectory: options.dataDirectory,
      plan: [],
      dryRun: true,
      ...verdictJson(verdict, []),
    });
  printStderr(
    `The workers' login and the master's settings were not checked. That and the steps follow once pgkeeper init --from-patroni has run on ${leader}.\n${dryRunEnd}`,
  );
  return exitCodes.done;
}

/** The server from which this standby streams. */
function upstreamOf({ dataDirectory }: Inspection): string {
  const conninfo = lastValue(directoryAt(dataDirectory).contents.entries, 'primary_conninfo') ?? '';
  const [host, port = '5432'] = [keywordOf(conninfo, 'host'), keywordOf(conninfo, 'port')];
  if (host === undefined)
    throw wrongUsage('this standby streams from no server', ['Give the master with --from.']);
  return formatConninfo(new Map(Object.entries({ host, port })));
}

function nextLines(remaining: readonly string[], isPaused: boolean): readonly string[] {
  const next =
    remaining.length > 0
      ? `Next: pgkeeper join --from-patroni on ${remaining.join(', ')}.`
      : 'All members have moved. Next: pgkeeper restart, which brings each server into its own unit; then pgkeeper check.';
  const pause =
    'Failover is paused until all members have moved, or three voters with a synchronous standby among them. That join ends the pause.';
  return isPaused ? [pause, next] : [next];
}
