/** `pgkeeper restart` must not take the commit gate or its address from a server by accident. Pure. */

import type { LostLines } from '../../../settings/lost-lines/on-server.js';
import { nodeNameSetting, recordFileName } from '../../../settings/lost-lines/record.js';
import { gateSetting } from '../../../settings/sources.js';
import { type CommandFailure, refused } from '../../../terminal/exit-codes.js';
import {
  isVital,
  linesToPutBack,
  overriddenGate,
  withoutGateText,
} from '../../diagnosis/subjects/lost-lines.js';

type Server = readonly [name: string, lost: LostLines | null];

/** An operator who means to do without the gate turns it off first. */
const losesGate = (lost: LostLines): boolean => lost.losesGate;
/** A worker keeps the node's name, but nothing keeps these. */
const losesAddress = ({ lines }: LostLines): boolean =>
  lines.some((line) => isVital(line) && line.name !== nodeNameSetting);

function repairOf(name: string, lost: LostLines): readonly string[] {
  const gate = overriddenGate(lost);
  const lines = [
    `On ${name}, add these lost lines to the end of ${lost.configFile}, and reload:`,
    ...linesToPutBack(lost).map((line) => `    ${line}`),
  ];
  return [
    ...(lost.lines.length === 0 ? [] : lines),
    ...(gate === null ? [] : [`${name} ${gate.text}; ${gate.fix.replace('\n', ' ')}`]),
  ];
}

export function lostLinesRefusal(servers: readonly Server[]): CommandFailure | null {
  const losing = servers.flatMap(([name, lost]) =>
    lost !== null && (losesGate(lost) || losesAddress(lost)) ? [{ name, lost }] : [],
  );
  if (losing.length === 0) return null;
  const [withoutGate, unreachable] = [losesGate, losesAddress].map((is) =>
    losing.some(({ lost }) => is(lost)),
  );
  const effects = [
    ...(withoutGate ? ['without the commit gate'] : []),
    ...(unreachable ? ['at another address or port'] : []),
  ];
  return refused(
    `${losing.map(({ name }) => name).join(', ')} would start ${effects.join(' and ')}; nothing was restarted`,
    [
      ...losing.flatMap(({ name, lost }) => repairOf(name, lost)),
      ...(losing.some(({ lost }) => lost.losesGate && overriddenGate(lost) === null)
        ? [`To do without the gate, first run: pgkeeper set ${gateSetting}=off`]
        : []),
      ...(unreachable
        ? [`To do without listen_addresses or port, first delete ${recordFileName} in that data directory.`]
        : []),
    ],
  );
}

export function lostLineWarnings(servers: readonly Server[]): readonly string[] {
  return servers.flatMap(([name, lost]) => [
    ...(lost?.losesGate ? [`${name}: ${withoutGateText}`] : []),
    ...(lost?.lines.length
      ? [
          `${name} has lost ${lost.lines.map((line) => line.name).join(', ')}; pgkeeper check shows the lines to put back`,
        ]
      : []),
  ]);
}
