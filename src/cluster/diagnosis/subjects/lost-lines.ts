/** Lines that a server's configuration files have lost. Pure. */

import { settingLine } from '../../../process/configuration-change.js';
import { loadsGate, preloadSetting, withGate } from '../../../process/gate-library.js';
import { mayHoldSecret } from '../../../settings/cluster/names.js';
import type { LostLines } from '../../../settings/lost-lines/on-server.js';
import { nodeNameSetting, privateFileName, type RecordedLine } from '../../../settings/lost-lines/record.js';
import { gateSetting } from '../../../settings/sources.js';
import { shellWord } from '../../../text/shell-word.js';
import { answered, type ClusterPoll } from '../../polls/cluster-poll.js';
import { type Advice, condition, type Finding, nodeFinding, type View } from '../finding.js';

export const lostLinesCode = 'lost-settings';
export const withoutGateText = 'its next start would be without the commit gate';

/** Without one of these, the other nodes or the commands no longer find the node. */
export const isVital = ({ name, value }: RecordedLine): boolean =>
  name === nodeNameSetting || name === 'listen_addresses' || (name === 'port' && value !== '5432');

/** A value that may be a secret is in the private file or in the record, which only the server's user can read. */
export function linesToPutBack({ lines, recordFile, lacksBlock }: LostLines): readonly string[] {
  const texts = lines.map(({ name, value, isFromSetup, isHidden }) => {
    if (!isHidden && !mayHoldSecret([name, value])) return settingLine(name, value);
    if (lacksBlock && isFromSetup) return settingLine('include_if_exists', privateFileName);
    return isHidden ? `# ${name}: set your value again` : `# ${name}: copy its value from ${recordFile}`;
  });
  return lacksBlock ? ['# BEGIN pgkeeper', ...new Set(texts), '# END pgkeeper'] : texts;
}

/** Null unless the next start lacks the gate, and would also lack it with the lost lines put back. */
export function overriddenGate({ losesGate, lines, preloadLine }: LostLines): Advice | null {
  if (!losesGate || lines.some(({ name }) => name === preloadSetting)) return null;
  const place = preloadLine === undefined ? '' : ` in ${preloadLine.path}, line ${preloadLine.line}`;
  const list = shellWord(`${preloadSetting}=${withGate(preloadLine?.value ?? '')}`);
  return {
    text: `lacks pg_keeper in ${preloadSetting}${place}`,
    fix: `to do without the gate, run pgkeeper set ${gateSetting}=off. To keep it, run:\npgkeeper set ${list}`,
  };
}

export function lostLinesFindings(node: string, lost: LostLines | null, view: View): readonly Finding[] {
  if (lost === null) return [];
  const gate = overriddenGate(lost);
  const kind = condition(lostLinesCode, 'problem', 'commit gate', 'none', [view]);
  return [
    ...(gate === null ? [] : [nodeFinding(kind, node, `${gate.text}; ${withoutGateText}`, gate.fix)]),
    ...removedLines(node, { ...lost, losesGate: lost.losesGate && gate === null }, view),
  ];
}

function removedLines(node: string, lost: LostLines, view: View): readonly Finding[] {
  if (lost.lines.length === 0) return [];
  const { lines, configFile, recordFile, losesGate, isReplaced } = lost;
  const names = lines.map(({ name }) => name);
  const lacksGate = lines.some(({ name, value }) => name === preloadSetting && loadsGate(value));
  const isProblem = losesGate || (isReplaced && lacksGate) || lines.some(isVital);
  const kind = condition(lostLinesCode, isProblem ? 'problem' : 'warning', 'lost settings', 'none', [view]);
  const effect = losesGate ? `; ${withoutGateText}` : '';
  const fix = [
    `if you have removed them on purpose, run on that host: rm ${shellWord(recordFile)}. Otherwise add these lines to the end of ${configFile}, also in the configuration manager's copy of that file, and reload:`,
    ...linesToPutBack(lost),
  ];
  const text = `has lost settings from its configuration files: ${names.join(', ')}${effect}`;
  return [nodeFinding(kind, node, text, fix.join('\n'))];
}

/** `check` is left out, because it reads the files of every server afresh. */
export function reportedLostLines(cluster: ClusterPoll): readonly Finding[] {
  return [...cluster.nodes, ...(cluster.replicas ?? [])].flatMap((node) => {
    const [{ name }, poll] = [node.voter, answered(node)];
    if (poll?.logins?.hasLostLines !== true) return [];
    if (poll.lostLines !== undefined) return lostLinesFindings(name, poll.lostLines, 'status');
    const kind = condition(lostLinesCode, 'warning', 'lost settings', 'none', ['status']);
    return nodeFinding(kind, name, 'has lost settings from its configuration files', 'run pgkeeper check');
  });
}
