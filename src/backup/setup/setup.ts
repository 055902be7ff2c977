/** `pgkeeper backup setup`: prepares this host for pgBackRest. On the last host, it turns archiving and backups on. */

import { dryRunEnd, runSteps, showPlan } from '../../host/machine/plan.js';
import { askYesNo } from '../../terminal/confirmation.js';
import { type ExitCode, exitCodes, refused } from '../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../terminal/output.js';
import { ClusterChanges } from './cluster-changes.js';
import { parseConfig } from './config-text.js';
import { isUsersConfig, reuseFlag } from './decision.js';
import { type PreparedSetup, prepareSetup, type SetupOptions } from './preparation.js';
import { readRepositoryFlags, repositoryFlagsText } from './repository-choice.js';
import { repositoryNotes } from './repository-notes.js';
import { archives, setupLine } from './settings.js';
import { clusterSteps, hostSteps, type SetupStep } from './steps.js';

interface Outcome {
  readonly steps: SetupStep[];
  /** The segment that has reached the repository. */
  segment: string | null;
}

export async function runBackupSetup(options: SetupOptions): Promise<ExitCode> {
  const outcome: Outcome = { steps: [], segment: null };
  const given = readRepositoryFlags(options);
  let ready = await prepareSetup(options, given);
  await carryOut(ready, options, outcome);
  // If the hosts run this at the same time, each may have planned before the others had their files.
  if (options.dryRun !== true && ready.waitingFor.length > 0 && ready.file.text !== null) {
    const again = await prepareSetup(options, given);
    if (again.cluster !== null) await carryOut(again, options, outcome);
    ready = again;
  }
  if (options.dryRun !== true && ready.cluster !== null) {
    const notes = await repositoryNotes(ready.host);
    for (const note of notes) printStderr(`warning: ${note}`);
    ready = { ...ready, notes: [...ready.notes, ...notes] };
  }
  if (options.json === true) printJson(jsonOf(ready, options, outcome));
  if (options.dryRun === true) {
    if (ready.waitingFor.length > 0)
      printStderr(`note: the other hosts to set up: ${ready.waitingFor.join(', ')}`);
    printStderr(dryRunEnd);
  } else (options.json === true ? printStderr : print)(resultText(ready, options, outcome));
  return exitCodes.done;
}

async function carryOut(ready: PreparedSetup, options: SetupOptions, outcome: Outcome): Promise<void> {
  const { host, cluster: plan } = ready;
  const steps = [...hostSteps(ready)];
  const toRestart = plan?.toRestart ?? [];
  if (plan !== null) {
    const cluster = new ClusterChanges(plan.nodes, host.owner, ready.timeoutMs);
    if (toRestart.length > 0) await cluster.refuseUnfitRestart(toRestart);
    const onSegment = (name: string): void => {
      outcome.segment = name;
    };
    steps.push(...clusterSteps(ready, plan, cluster, onSegment));
  }
  const asks = toRestart.length > 0 && options.restart !== true;
  const title = `Plan for ${host.nodeName ?? host.dataDirectory}, with the repository ${ready.repository}:`;
  showPlan(title, asks || options.dryRun ? steps : [], ready.notes);
  outcome.steps.push(...steps);
  if (options.dryRun === true) return;
  if (asks && !(await askYesNo('Restart the servers now? Their sessions will end, and the master may move.')))
    throw refused(
      `${toRestart.join(', ')} must be restarted, for archive_mode; archiving was not turned on`,
      ['Run this again with --restart, at a time when the sessions of clients may end.'],
    );
  await runSteps(steps);
}

function resultText(ready: PreparedSetup, options: SetupOptions, { segment }: Outcome): string {
  const { repository, config, file, waitingFor, sharing, cluster, state } = ready;
  if (cluster?.lacksBackups === true)
    return `Archiving is on: ${segment} has reached ${repository}. Backups are still off; see the note above.`;
  if (cluster !== null)
    return `Archiving and backups are on: ${segment} has reached ${repository}. To take a backup and wait for it: pgkeeper backup now`;
  if (sharing.length === 0)
    return state.isUsed
      ? `This host is no node, but can use ${repository}. pgkeeper join and init --from-backup say what is left to do.`
      : `${repository} has no backup. If it should, check the ${repository.startsWith('/') ? 'mount' : 'path'}. Otherwise run this command again once this host is a node.`;
  const flags = [
    options.reuseRepository === true ? ` ${reuseFlag}` : '',
    options.restart === true ? ' --restart' : '',
  ];
  const isComplete = options.s3Endpoint !== undefined || options.secretsFile !== undefined;
  const line =
    isComplete || isUsersConfig(config)
      ? `pgkeeper backup setup${repositoryFlagsText(options)}`
      : setupLine(parseConfig(file.text ?? config.text ?? ''));
  const status = sharing.some(archives)
    ? 'This host is set up'
    : 'This host is set up, but archiving is still off';
  return `${status}. Still to run on ${waitingFor.join(', ')}: ${line}${flags.join('')}`;
}

function jsonOf(ready: PreparedSetup, options: SetupOptions, { steps, segment }: Outcome): object {
  const { host, repository, config, file, sharing, cluster, waitingFor, notes } = ready;
  return {
    state: cluster !== null ? 'on' : sharing.length > 0 ? 'waiting' : 'no-node',
    node: host.nodeName,
    repository,
    file: config.path,
    retention: file.retention,
    waitingFor,
    changes: steps.flatMap(({ changes }) => changes),
    segment,
    notes,
    plan: steps.map(({ text }) => text),
    dryRun: options.dryRun === true,
  };
}
