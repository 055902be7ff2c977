/** Makes one change of settings: has every worker check it, stores it, and waits until they have applied it. */

import { basename } from 'node:path';
import { isSameDesiredSync, namesNobody, resolveDesiredSync } from '../../../core/replication/sync-plan.js';
import { requiringToken, tokenFileName, tokenSetting } from '../../../http/token.js';
import {
  type Changes,
  readStoredSettings,
  storeChanges,
} from '../../../postgres/registry/cluster-settings.js';
import { namesOwnCertificate } from '../../../process/server-certificate.js';
import { standbyNames } from '../../../settings/cluster/names.js';
import { parseListenAddress } from '../../../settings/http.js';
import { CommandFailure, exitCodes } from '../../../terminal/exit-codes.js';
import { printStderr } from '../../../terminal/output.js';
import { refusal } from '../../../terminal/refusals.js';
import { formatDuration } from '../../../text/duration.js';
import type { Session } from '../../connection/session.js';
import { hasListener, tokenFileOf } from '../../polls/listeners.js';
import { refuseAbsentNodes, validateOnNodes } from '../change-procedure.js';
import { type Answers, byMessage, type NodeAnswer, type NodeAnswers } from '../node-answers.js';
import { tokenObstacles } from './http-token.js';
import { nodesIn, outcomesOf, whySilent } from './outcome.js';
import { refuseLockedOutPools } from './pool-trust.js';
import { retakeVotes } from './retake-votes.js';
import {
  changesTiming,
  failoverMsOf,
  isSameTiming,
  leaseName,
  type NodeTiming,
  type TimingStep,
  timingSteps,
} from './timing-plan.js';
import { zoneModeProblems } from './zone-mode.js';

export interface Change {
  readonly master: Session;
  readonly answers: NodeAnswers;
  readonly changes: Changes;
  /** The longest wait for the workers, in each step. */
  readonly timeoutMs: number;
}

/** Returns warnings. */
export async function makeChange(given: Change): Promise<readonly string[]> {
  const checked = await validateSettingsOnNodes(given);
  await refuseLockedOutPools(given.master.client, checked.cluster.registry, given.changes, given.timeoutMs);
  const change = await withToken(given, checked);
  const warnings: string[] = [];
  if (changesTiming(change.changes)) warnings.push(...(await changeTiming(change, checked.nodes)));
  else await store(change, change.changes);
  if (Object.hasOwn(change.changes, standbyNames)) warnings.push(...(await followStandbyNames(change)));
  return warnings;
}

/** The first listener of a cluster asks for the token, unless the change or a node has a value for it. */
async function withToken(change: Change, checked: Answers): Promise<Change> {
  const { answers, changes } = change;
  const opens =
    parseListenAddress(changes['pg_keeper.http_listen'] ?? '') !== null &&
    !Object.hasOwn(changes, tokenSetting) &&
    !checked.cluster.nodes.some((node) => hasListener(node) || tokenFileOf(node) !== null);
  if (!opens && basename(changes[tokenSetting] ?? '') !== tokenFileName) return change;
  const obstacles = await tokenObstacles(answers, checked);
  if (obstacles.length === 0) {
    if (opens) printStderr('the dashboard and the metrics need a token; pgkeeper uri --dashboard prints it');
    return { ...change, changes: { ...requiringToken, ...changes } };
  }
  if (!opens) throw refusal(exitCodes.refused, obstacles);
  const way = `Or turn the listener on without a token: pgkeeper set 'pg_keeper.http_listen=${changes['pg_keeper.http_listen']}' ${tokenSetting}=`;
  const { message, hints } = refusal(exitCodes.refused, obstacles);
  throw new CommandFailure(exitCodes.refused, message, [...hints, way]);
}

const subject = 'the change';
const timingRule =
  'T and lease_ttl change only with every node present, because one that returns with the old values is unsafe';

const certificateRule =
  'every node must make its certificate before the pools demand it; bring that node back or remove it';

/** Has every worker check the change, and refuses it if one objects. */
export async function validateSettingsOnNodes(change: Change): Promise<Answers> {
  const { answers, changes } = change;
  const whyAllNodes = changesTiming(changes)
    ? timingRule
    : namesOwnCertificate(changes['ssl_cert_file'])
      ? certificateRule
      : null;
  const before = await answers.read();
  refuseAbsentNodes(before, subject, whyAllNodes);
  const ofZones = zoneModeProblems(before.cluster, changes);
  if (ofZones.length > 0) throw refusal(exitCodes.refused, ofZones);
  const hasAnswered = ({ report }: NodeAnswer, id: string): boolean => report?.trial?.id === id;
  const refuseObjections = ({ nodes }: Answers, id: string): void => {
    const counted = nodes.filter((node) => hasAnswered(node, id));
    const problems = byMessage(counted, ({ report }) => report?.trial?.problems ?? []);
    if (problems.length > 0) throw refusal(exitCodes.usage, problems);
  };
  const found = await validateOnNodes({ ...change, subject, whySilent, hasAnswered, refuseObjections });
  refuseAbsentNodes(found, subject, whyAllNodes);
  return found;
}

async function store({ master, answers, timeoutMs }: Change, changes: Changes): Promise<void> {
  await storeChanges(master.client, changes);
  const rows = (await readStoredSettings(master.client)).rows.filter(({ name }) =>
    Object.hasOwn(changes, name),
  );
  // A node that has passed the check may still show the refusal of an earlier change, so that is waited out.
  await answers.until(
    timeoutMs,
    ({ nodes }) => nodesIn(outcomesOf(rows, nodes), 'waiting', 'refused').length === 0,
  );
}

function timingsOf(nodes: readonly NodeAnswer[]): readonly NodeTiming[] {
  const timings = nodes.map(({ name, poll, report }) => {
    const [before, after] = [poll?.workerSettings, report?.trial?.timing];
    if (before && after) return { name, before, after };
    throw refusal(exitCodes.refused, [`the worker of ${name} does not show its T yet; try again in 10 s`]);
  });
  const longest = Math.max(...timings.map(({ after }) => after.leaseTtlMs));
  const shortest = Math.min(...timings.map(({ after }) => failoverMsOf(after)));
  if (longest >= shortest)
    throw refusal(exitCodes.usage, [
      `one node would have lease_ttl ${formatDuration(longest)}, and another a T of only ${formatDuration(shortest)}; set pg_keeper.keepalive_time, keepalive_count and lease_ttl together`,
    ]);
  return timings;
}

async function changeTiming(change: Change, nodes: readonly NodeAnswer[]): Promise<readonly string[]> {
  const { master, answers, changes, timeoutMs } = change;
  const timings = timingsOf(nodes);
  const { rows } = await readStoredSettings(master.client);
  const steps = timingSteps(changes, timings, rows.find(({ name }) => name === leaseName)?.value ?? null);
  let leaseMs = Math.max(...timings.map(({ before }) => before.leaseTtlMs));
  let areVotesNew = true;
  for (const [index, step] of steps.entries()) {
    const expected = [...step.expected.values()];
    const nextLeaseMs = Math.max(...expected.map(({ leaseTtlMs }) => leaseTtlMs));
    const failoverMs = Math.min(...expected.map(failoverMsOf));
    printStderr(
      `step ${index + 1} of ${steps.length}: T = ${formatDuration(failoverMs)}, lease_ttl = ${formatDuration(nextLeaseMs)}`,
    );
    await takeStep(change, step, steps.length > 1);
    if (nextLeaseMs !== leaseMs) {
      areVotesNew = await retakeVotes(answers, nextLeaseMs, timeoutMs);
      // The worker trusts a vote for the shorter time from its next renewal, so T must wait for the longer one.
      if (!areVotesNew && nextLeaseMs < leaseMs && index < steps.length - 1) {
        printStderr(`waiting ${formatDuration(leaseMs)} for the old lease to end`);
        await answers.until(leaseMs, () => false);
      }
    }
    leaseMs = nextLeaseMs;
  }
  return areVotesNew
    ? []
    : [
        "the master could not spare a vote, so its votes keep the former lease_ttl. That is safe. To have them taken again, restart the master's worker",
      ];
}

async function takeStep(change: Change, { changes, expected }: TimingStep, isPinned: boolean): Promise<void> {
  const isBehind = ({ name, poll }: NodeAnswer) => {
    const [shown, wanted] = [poll?.workerSettings, expected.get(name)];
    return !shown || !wanted || !isSameTiming(shown, wanted);
  };
  await store(change, changes);
  const { nodes } = await change.answers.until(change.timeoutMs, (found) => !found.nodes.some(isBehind));
  const behind = nodes.filter(isBehind).map(({ name }) => name);
  if (behind.length === 0) return;
  throw new CommandFailure(exitCodes.timeout, `the worker of ${behind.join(', ')} has not taken this step`, [
    'The cluster is safe as it is. pgkeeper set, without arguments, shows what each node has.',
    ...(isPinned
      ? [`When every node is back, repeat the command, and add ${leaseName}=VALUE or --reset ${leaseName}.`]
      : []),
  ]);
}

/** The master's worker changes the value in force by itself, in steps. */
async function followStandbyNames({ answers, changes, timeoutMs }: Change): Promise<readonly string[]> {
  const value = changes[standbyNames] ?? null;
  if (value === null)
    return [
      `${standbyNames} now comes from each server's postgresql.conf; see in pgkeeper status that sync is as you want it`,
    ];
  const isStored = ({ cluster: { registry } }: Answers) =>
    value.trim() === ''
      ? registry.syncWish === ''
      : isSameDesiredSync(value, registry.syncWish, registry.master ?? '');
  const found = await answers.until(timeoutMs, isStored);
  const { master, nodes } = found.cluster.registry;
  if (!isStored(found))
    return [`the worker of ${master} has not put ${standbyNames} in force yet; see pgkeeper events`];
  if (value.trim() === '')
    return ['synchronous replication is off: a failover can lose acknowledged commits'];
  const desiredSync = resolveDesiredSync(value, master ?? '', null, nodes);
  return desiredSync.kind === 'desired-sync' && namesNobody(desiredSync)
    ? [`${standbyNames} names no standby of this cluster: a failover can lose acknowledged commits`]
    : [];
}
