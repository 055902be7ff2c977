/** The checks of the settings and files that only a command on the server's host can make. */

import { about, type Finding, problemOf } from '../cluster/diagnosis/finding.js';
import { fileFindings } from '../cluster/file-obstacles.js';
import { restoreCopyFindings } from '../restore/checks/open-copy.js';
import type { LoadedSettings } from '../settings/load.js';
import { gateLibraryFindings } from './gate-library.js';
import { otherManagerFindings } from './other-managers.js';

export function settingFindings({ problems, notes }: LoadedSettings, node: string): readonly Finding[] {
  return [
    ...problems.map((text) =>
      problemOf('none', node, 'settings', text, 'correct this setting, or the worker will not start'),
    ),
    ...notes.map((text) => about('warning', node, 'settings', text, 'correct the name, or remove it')),
  ];
}

export async function directoryFindings(name: string, dataDirectory: string): Promise<readonly Finding[]> {
  return [
    ...(await otherManagerFindings(name, dataDirectory)),
    ...(await fileFindings(name, dataDirectory)),
    ...gateLibraryFindings(name, dataDirectory),
    ...(await restoreCopyFindings(name, dataDirectory)),
  ];
}
