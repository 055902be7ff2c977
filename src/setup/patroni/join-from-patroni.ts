/**
 * `pgkeeper join --from-patroni`: makes a standby of Patroni a node, without a restart.
 *
 * Two voters could both become master in a partition. So the cluster is paused before the second one is registered,
 * and the join that brings the third ends the pause.
 */
import type pg from 'pg';
import { call } from '../../cluster/connection/call.js';
import { formatConninfo, keywordOf } from '../../core/formats/conninfo.js';
import { lastValue } from '../../process/configuration-file.js';
import { maskRules } from '../../settings/hba/secrets.js';
import { CommandFailure, type ExitCode, exitCodes, refused, wrongUsage } from '../../terminal/exit-codes.js';
import { printJson, say } from '../../terminal/output.js';
import { whileItGetsOn } from '../../terminal/patience.js';
import { dryRunEnd, type Step, showPlan } from '../host/plan.js';
import { joinJson, planJoin, reportJoin } from '../join/join.js';
import { type PreparedJoin, prepareJoin } from '../join/preparation.js';
import { type JoinOptions, onPresentMaster } from '../join/source.js';
import { directoryAt, isStandby } from '../node/local-server.js';
import { isOn, twoVotersLoss } from './cluster-verdict.js';
import { memberVerdict } from './member-verdict.js';
import {
  aroundPatroni,
  contextOf,
  factsOf,
  type MoveOptions,
  placeOf,
  refuseLossesWithoutConsent,
  refuseObstacles,
  runMove,
  showVerdict,
  surveyFor,
  verdictJson,
  wayBackOf,
  withSettings,
} from './move.js';
import { stopObstacles } from './stop-patroni.js';
import type { ClusterFacts, Survey } from './survey.js';
import { combined, type Verdict } from './verdict.js';

export async function runJoinFromPatroni(given: MoveOptions<JoinOptions>): Promise<ExitCode> {
  const survey = await surveyFor(given);
  const { cluster, name, dataDirectory } = survey;
  const own = { ...placeOf(survey), ...given, name, dataDirectory };
  const member = cluster === null ? combined([]) : await ownVerdict(survey, cluster, own);
  if (cluster !== null && survey.process !== null && !isOn(cluster.dynamic, 'pause'))
    return beforeInit(cluster, member, own);
  const options: JoinOptions = {
    ...own,
    from: given.from ?? upstreamOf(survey),
    set: withSettings(member.settings, own),
    replacesPatroni: factsOf(survey),
  };
  const ready = await prepareJoin(options);
  if (ready.copies)
    throw refused(`${name} is not a standby of the cluster of ${ready.source.master.name}`, [
      'Correct --from.',
    ]);
  const known = [name, ...[...ready.source.nodes, ...ready.source.replicas].map((node) => node.name)];
  const remaining = (cluster?.members ?? []).map((one) => one.name).filter((one) => !known.includes(one));
  const { registered, isStrict } = await onPresentMaster(ready.source, ({ client }) => votersOn(client));
  const ownVote = ready.replica === null ? 1 : 0;
  const otherVoters = registered - (ready.isRegistered ? ownVote : 0);
  const atEnd = otherVoters + ownVote + remaining.length;
  const verdict = cluster === null ? member : combined([member, joinLosses(ready, atEnd, isStrict)]);
  const { steps: ordinary, outcome } = planJoin(ready, options);
  const state = { isPaused: false };
  const steps =
    cluster === null
      ? ordinary
      : [
          ...aroundPatroni(survey, ready.server, [pauseStep(ready), ...ordinary], false),
          resumeStep(ready, otherVoters, state),
        ];
  const wayBack = wayBackOf(survey, ready.server);
  showVerdict(verdict);
  showPlan(`Plan for ${name}, Patroni's standby in ${dataDirectory}:`, steps, ready.notes);
  if (options.dryRun !== true) {
    await refuseLossesWithoutConsent(verdict, given);
    await runMove(survey, steps, wayBack);
  }
  if (options.json === true)
    printJson({
      ...joinJson(ready, options, steps, outcome),
      ...verdictJson(verdict, wayBack),
      remaining,
      paused: state.isPaused,
    });
  if (options.dryRun === true) say(dryRunEnd);
  else {
    reportJoin(ready, options, outcome);
    if (cluster !== null) say([...nextLines(remaining, state.isPaused), ...wayBack].join('\n'));
  }
  return exitCodes.done;
}

async function ownVerdict(
  survey: Survey,
  cluster: ClusterFacts,
  options: Omit<JoinOptions, 'from'>,
): Promise<Verdict> {
  const verdict = combined([
    memberVerdict(survey, cluster, contextOf(survey, options, options.replica === true)),
    { obstacles: await stopObstacles(survey) },
  ]);
  refuseObstacles(verdict);
  if (survey.process !== null && !isStandby(survey.dataDirectory))
    throw refused(`${survey.name} is no standby`, ['On the leader, run pgkeeper init --from-patroni.']);
  return verdict;
}

/** `init` pauses Patroni. Before that, a dry run can still show what this member would lose. */
function beforeInit(
  { members }: ClusterFacts,
  verdict: Verdict,
  options: Omit<JoinOptions, 'from'>,
): ExitCode {
  const leader = members.find(({ role }) => role === 'leader')?.name ?? 'the leader';
  if (options.dryRun !== true)
    throw refused('Patroni is not paused, so it may still change the leader; nothing was changed', [
      `Run pgkeeper init --from-patroni on ${leader} first. If that is done, somebody has resumed Patroni: pause it at once.`,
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
  say(`The steps can be planned once pgkeeper init --from-patroni has run on ${leader}.\n${dryRunEnd}`);
  return exitCodes.done;
}

/** The server from which this standby streams. */
function upstreamOf({ dataDirectory }: Survey): string {
  const conninfo = lastValue(directoryAt(dataDirectory).contents.entries, 'primary_conninfo') ?? '';
  const [host, port = '5432'] = [keywordOf(conninfo, 'host'), keywordOf(conninfo, 'port')];
  if (host === undefined)
    throw wrongUsage('this standby streams from no server', ['Give the master with --from.']);
  return formatConninfo(new Map(Object.entries({ host, port })));
}

const votersSql = `select jsonb_array_length(c.voters) as voters, jsonb_array_length(c.nodes) as registered,
  coalesce(current_setting('pg_keeper.quorum', true), '') = 'strict' as "isStrict", p.pause <> 'off' as "isPaused"
  from pgkeeper.cluster_state c, pgkeeper.cluster_plan p`;

interface Voters {
  readonly voters: number;
  /** The nodes and witnesses, also those without a vote yet. */
  readonly registered: number;
  readonly isStrict: boolean;
  readonly isPaused: boolean;
}

const votersOn = async (client: pg.Client): Promise<Voters> =>
  (await client.query(votersSql)).rows[0] as Voters;

/** `atEnd` is the number of voters once all members have moved. */
function joinLosses(ready: PreparedJoin, atEnd: number, isStrict: boolean): Verdict {
  const twoVoters = isStrict
    ? `${twoVotersLoss}. To keep failover, run pgkeeper add-witness first`
    : 'automatic failover: only two voters are left, so the cluster stays paused. Run pgkeeper add-witness first';
  return combined([
    {
      lost: [
        ...ready.lostRules.map(
          (line) => `a client rule that the master lacks: ${maskRules(line).trim().replace(/\s+/g, ' ')}`,
        ),
        ...(atEnd === 2 ? [twoVoters] : []),
      ],
    },
  ]);
}

function pauseStep({ source, replica }: PreparedJoin): Step {
  const run = (): Promise<void> =>
    onPresentMaster(source, async ({ client }) => {
      const { voters, isStrict } = await votersOn(client);
      if (voters === 1 && !isStrict && replica === null)
        await call(client, 'select pgkeeper.pause() as done');
    });
  return { text: 'pause pgkeeper, if this node makes only two voters', run, isPreparatory: true };
}

/** A pause of a cluster that had three voters already is an operator's. */
function resumeStep(
  { source, server }: PreparedJoin,
  otherVoters: number,
  state: { isPaused: boolean },
): Step {
  const run = (): Promise<void> =>
    onPresentMaster(source, async ({ client }) => {
      const { voters, isPaused } = await votersOn(client);
      state.isPaused = isPaused && (voters < 3 || otherVoters >= 3);
      if (!isPaused || state.isPaused) return;
      await call(client, 'select pgkeeper.resume() as done');
      const patience = { progress: () => '', timeoutMs: server.timeoutMs };
      if (
        (await whileItGetsOn(patience, 50, async () => !(await votersOn(client)).isPaused || null)) === null
      )
        throw new CommandFailure(exitCodes.timeout, 'the pause has not ended', [
          'pgkeeper status shows why.',
        ]);
    });
  return { text: 'end that pause, if there are three voters', run };
}

function nextLines(remaining: readonly string[], isPaused: boolean): readonly string[] {
  const next =
    remaining.length > 0
      ? `Next: pgkeeper join --from-patroni on ${remaining.join(', ')}.`
      : 'All members have moved. Next: pgkeeper restart, which brings each server into its own unit; then pgkeeper check.';
  const pause =
    'Failover is paused, because two voters could make two masters. The join of the third voter ends the pause. If that is a witness, run pgkeeper resume.';
  return isPaused ? [pause, next] : [next];
}
