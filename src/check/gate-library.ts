/** Finds a local server that would not start again, because the commit gate's library is missing. */

import { type Finding, problemOf } from '../cluster/diagnosis/finding.js';
import { gateBuildCommands } from '../host/node/gate-build.js';
import { lacksNamedGate } from '../process/gate-library.js';
import { configuredSettings, lastBinDirectory } from '../process/start-configuration.js';

export function gateLibraryFindings(node: string, dataDirectory: string): readonly Finding[] {
  const binDirectory = lastBinDirectory(dataDirectory);
  if (binDirectory === undefined || !lacksNamedGate(binDirectory, configuredSettings(dataDirectory)))
    return [];
  return [
    problemOf(
      'none',
      node,
      'commit gate',
      'shared_preload_libraries names pg_keeper, but pg_keeper.so is not installed: the server would not start again',
      [
        'turn pg_keeper.gate off and take pg_keeper out of that list, or install the module, as root:',
        ...gateBuildCommands(binDirectory),
      ].join('\n'),
    ),
  ];
}
