/** `pgkeeper set`: changes settings on every node, or lists what it has set. */

import { type ConnectionOptions, conninfoOf } from '../../../cluster/connection/connection-options.js';
import { type Session, settingOn, withSession } from '../../../cluster/connection/session.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import { exitCodeOfChange } from '../../../cluster/requests/change-procedure.js';
import { beginChange, type NodeAnswers, withAnswers } from '../../../cluster/requests/node-answers.js';
import { lostLineWarnings } from '../../../cluster/requests/restart/lost-lines.js';
import { makeChange } from '../../../cluster/requests/settings/change.js';
import {
  nodesIn,
  outcomeLines,
  outcomesOf,
  type SettingOutcome,
} from '../../../cluster/requests/settings/outcome.js';
import { replicasOf } from '../../../core/model/replicas.js';
import {
  type Changes,
  readParameters,
  readStoredSettings,
} from '../../../postgres/registry/cluster-settings.js';
import { foreignRowsText } from '../../../postgres/registry/foreign-rows.js';
import { readArchiveSetting } from '../../../process/archive/archive-access.js';
import { riskWarnings } from '../../../settings/cluster/risks.js';
import { hostSetupSetting } from '../../../settings/host-setup.js';
import { type ExitCode, exitCodes } from '../../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../../terminal/output.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { parseChanges } from './arguments.js';
import { bareNumberWarnings } from './bare-numbers.js';
import { droppedHostPartWarnings } from './dropped-host-parts.js';
import { keepingGate } from './keep-gate.js';
import { archiveWarnings, isArchiveAccessApplied, withCommonCommand } from './restore-command.js';

export interface SetOptions extends ConnectionOptions {
  readonly reset?: readonly string[];
  readonly timeout: string;
  readonly json?: boolean;
}

interface Result {
  readonly settings: readonly SettingOutcome[];
  readonly warnings: readonly string[];
}

export async function runSet(assignments: readonly string[], options: SetOptions): Promise<ExitCode> {
  const changes = parseChanges(assignments, options.reset ?? []);
  const timeoutMs = parseTimeout(options);
  const isList = Object.keys(changes).length === 0;
  const conninfo = conninfoOf(options);
  const { settings, warnings } = await (isList
    ? withSession(conninfo, (session) => withAnswers(session, 'set', (answers) => list(session, answers)))
    : onMaster(conninfo, (session) =>
        withAnswers(session, 'set', (answers) => change(session, answers, changes, timeoutMs)),
      ));
  if (options.json === true)
    printJson({ settings, pending_restart: nodesIn(settings, 'pending-restart'), warnings });
  else if (settings.length > 0) print(outcomeLines(settings).join('\n'));
  else printStderr('nothing is set for the whole cluster; to change a setting: pgkeeper set NAME=VALUE');
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  return isList ? exitCodes.done : exitCodeOfChange(settings.flatMap(({ nodes }) => nodes));
}

/** A reset is listed only until every node has applied it. */
async function list(session: Session, answers: NodeAnswers): Promise<Result> {
  const { nodes } = await answers.read();
  const { rows, foreignNames } = await readStoredSettings(session.client);
  const all = outcomesOf(rows, nodes);
  const warnings =
    foreignNames.length === 0 ? [] : [foreignRowsText({ settings: foreignNames, hasRules: false })];
  const isOpen = (one: SettingOutcome) => one.nodes.some(({ state }) => state !== 'applied');
  return { settings: all.filter((one) => one.value !== null || isOpen(one)), warnings };
}

async function change(
  master: Session,
  answers: NodeAnswers,
  given: Changes,
  timeoutMs: number,
): Promise<Result> {
  const { cluster, nodes } = await answers.read(Object.hasOwn(given, readArchiveSetting));
  await beginChange(master, cluster, 'set');
  const gates = nodes.flatMap(({ poll }) => (poll === null ? [] : [poll.observation.gate?.state]));
  const { changes, warnings: completions } = keepingGate(withCommonCommand(given, { cluster, nodes }), gates);
  const warnings = [
    ...completions,
    ...riskWarnings(changes),
    ...bareNumberWarnings(changes, await readParameters(master.client)),
    ...(Object.hasOwn(changes, hostSetupSetting)
      ? droppedHostPartWarnings(changes, await settingOn(master, hostSetupSetting))
      : []),
    ...(await makeChange({ master, answers, changes, timeoutMs })),
  ];
  const replicas = replicasOf(cluster.registry).map(({ name }) => name);
  if (replicas.length > 0)
    warnings.push(
      `the replicas (${replicas.join(', ')}) apply this when they replay it, a delayed one after its delay; pgkeeper status shows which then need a restart`,
    );
  const rows = (await readStoredSettings(master.client)).rows.filter(({ name }) =>
    Object.hasOwn(changes, name),
  );
  const after = await answers.until(timeoutMs, (found) => isArchiveAccessApplied(changes, found.nodes));
  warnings.push(...archiveWarnings(changes, after.nodes));
  const settings = outcomesOf(rows, after.nodes);
  // The outcome advises a restart.
  if (nodesIn(settings, 'pending-restart').length > 0)
    warnings.push(...lostLineWarnings(after.nodes.map(({ name, poll }) => [name, poll?.lostLines ?? null])));
  return { settings, warnings };
}
