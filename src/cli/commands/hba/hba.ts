/** `pgkeeper hba`: shows the client rules that all nodes share, or replaces them. */

import { type ConnectionOptions, conninfoOf } from '../../../cluster/connection/connection-options.js';
import { type Session, withSession } from '../../../cluster/connection/session.js';
import { onMaster } from '../../../cluster/polls/on-master.js';
import { exitCodeOfChange } from '../../../cluster/requests/change-procedure.js';
import { beginChange, type NodeAnswers, withAnswers } from '../../../cluster/requests/node-answers.js';
import { applyRules } from '../../../cluster/requests/rules/apply-rules.js';
import { validateRulesOnNodes } from '../../../cluster/requests/rules/check-on-nodes.js';
import {
  dryOutcomeOn,
  type HbaOutcome,
  outcomeLines,
  outcomeOn,
} from '../../../cluster/requests/rules/outcome.js';
import {
  askPools,
  findPoolLogins,
  networksOfPool,
  readRegisteredPools,
} from '../../../cluster/requests/rules/pool-logins.js';
import { replicasOf } from '../../../core/model/replicas.js';
import { readStoredRules, type StoredRules } from '../../../postgres/registry/hba.js';
import { bytesOfText, textOfBytes } from '../../../process/raw-text.js';
import {
  formatPoolRule,
  splitPoolRules,
  withGivenLineNumber,
  withPoolRules,
} from '../../../settings/hba/pool-rules.js';
import { parseSharedRules } from '../../../settings/hba/rules.js';
import { mask, maskRules, unmaskRules } from '../../../settings/hba/secrets.js';
import { readKnownNames, unknownNameTexts } from '../../../settings/hba/unknown-names.js';
import { type ExitCode, exitCodes, wrongUsage } from '../../../terminal/exit-codes.js';
import { print, printJson, printStderr } from '../../../terminal/output.js';
import { refusal } from '../../../terminal/refusals.js';
import { parseTimeout } from '../../../terminal/timeout-option.js';
import { poolWarnings, renewSessions } from './pools.js';
import { readRuleFile } from './rule-file.js';

export interface HbaOptions extends ConnectionOptions {
  readonly file?: string;
  readonly dryRun?: boolean;
  readonly timeout: string;
  readonly json?: boolean;
}

interface Result {
  /** Null if rules were never stored, and in a dry run. */
  readonly stored: StoredRules | null;
  /** The user's rules. */
  readonly text: string;
  readonly poolRules: readonly string[];
  readonly nodes: readonly HbaOutcome[];
  readonly warnings: readonly string[];
}

export async function runHba(options: HbaOptions): Promise<ExitCode> {
  const timeoutMs = parseTimeout(options);
  const isDry = options.dryRun === true;
  if (options.file === undefined && isDry)
    throw wrongUsage('--dry-run checks new rules; name them with --file');
  const given = options.file === undefined ? null : await readRuleFile(options.file);
  const conninfo = conninfoOf(options);
  const { stored, text, poolRules, nodes, warnings } = await (given === null
    ? withSession(conninfo, (session) => withAnswers(session, 'hba', (answers) => show(session, answers)))
    : onMaster(conninfo, (session) =>
        withAnswers(session, 'hba', (answers) => change(session, answers, given, isDry, timeoutMs)),
      ));
  const rules = bytesOfText(maskRules(text));
  if (options.json === true)
    printJson({
      rules: textOfBytes(rules),
      pool_rules: poolRules,
      set_at: stored?.setAt ?? null,
      set_by: stored?.setBy ?? null,
      dry_run: isDry,
      nodes,
      warnings,
    });
  else if (given === null) printRules(rules, nodes);
  else print(outcomeLines(nodes).join('\n'));
  if (options.json !== true && poolRules.length > 0)
    printStderr(["The pools' own rules stand above yours:", ...poolRules].join('\n  '));
  for (const warning of warnings) printStderr(`warning: ${warning}`);
  if (isDry) printStderr('This was a dry run. Nothing was changed.');
  return given === null ? exitCodes.done : exitCodeOfChange(nodes);
}

/** Only the rules go to stdout, byte for byte but for passwords, so that they can be edited and given back. */
function printRules(rules: Buffer, nodes: readonly HbaOutcome[]): void {
  if (rules.length === 0)
    printStderr('the nodes share no client rules; to give them some: pgkeeper hba --file FILE');
  else if (process.stdout.isTTY) print(textOfBytes(rules).replaceAll('\r\n', '\n').trimEnd());
  else process.stdout.write(rules);
  if (nodes.some(({ state }) => state !== 'applied') || rules.length > 0)
    printStderr(outcomeLines(nodes).join('\n'));
}

const textOf = (stored: StoredRules | null): string => (stored === null ? '' : textOfBytes(stored.rules));

async function show({ client }: Session, answers: NodeAnswers): Promise<Result> {
  const { nodes } = await answers.read();
  const stored = await readStoredRules(client, 'current');
  const { consoles } = await readRegisteredPools(client);
  const networks = (await Promise.all(consoles.map(networksOfPool))).flat();
  const { ofUser, ofPools } = splitPoolRules(textOf(stored), networks);
  return {
    stored,
    text: ofUser,
    poolRules: ofPools,
    nodes: stored === null ? [] : nodes.map((node) => outcomeOn(node, stored.setAt)),
    warnings: [],
  };
}

async function change(
  master: Session,
  answers: NodeAnswers,
  given: Buffer,
  isDry: boolean,
  timeoutMs: number,
): Promise<Result> {
  const { cluster } = await answers.read();
  await beginChange(master, cluster, 'hba');
  const before = textOf(await readStoredRules(master.client, 'current'));
  const text = withStoredPasswords(textOfBytes(given), before);
  const pools = await readRegisteredPools(master.client);
  const asked = await askPools(master.client, pools, cluster.registry);
  const logins = await findPoolLogins(master.client, pools, asked);
  const combined = withPoolRules(text, before, logins, pools.database);
  const rules = bytesOfText(combined.text);
  const checked = await validateRulesOnNodes(master, answers, rules, timeoutMs, (message) =>
    withGivenLineNumber(message, combined),
  );
  const warnings = [
    ...unknownNameTexts(parseSharedRules(text), await readKnownNames(master.client)),
    ...checked.warnings,
    ...poolWarnings({ before, after: text, hasTls: pools.hasTls }, asked, cluster.registry),
    ...combined.removed.map(
      (rule) =>
        `no registered pool needs the rule "${formatPoolRule({ ...rule, pool: null }, pools.database)}", so it is removed; if a pool still connects from there, add that line to your file`,
    ),
  ];
  const shown = { text: textOfBytes(given), poolRules: splitPoolRules(combined.text, []).ofPools, warnings };
  const replicas = replicasOf(cluster.registry).map(({ name }) => name);
  if (replicas.length > 0)
    warnings.push(
      `the replicas (${replicas.join(', ')}) check and apply the rules when they replay them, a delayed one after its delay; their workers log the result`,
    );
  if (isDry) return { ...shown, stored: null, nodes: checked.nodes.map(dryOutcomeOn) };
  const nodes = await applyRules(master, answers, rules, timeoutMs);
  if (combined.text !== before) warnings.push(...(await renewSessions(asked)));
  return { ...shown, stored: await readStoredRules(master.client, 'current'), nodes };
}

function withStoredPasswords(given: string, stored: string): string {
  const { text, unknown } = unmaskRules(given, stored);
  if (unknown.length === 0) return text;
  throw refusal(
    exitCodes.usage,
    unknown.map(
      (line) =>
        `line ${line} has ${mask} for a password, and is not one of the stored lines; write the password there`,
    ),
  );
}
