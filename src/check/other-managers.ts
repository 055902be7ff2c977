/** Warns of a Patroni, repmgrd or pg_autoctl that manages the server on this host too, or would after a boot. */
import { type Finding, faultAbout } from '../cluster/diagnosis/finding.js';
import {
  disableCommand,
  enabledText,
  otherManagers,
  runningText,
  stopAdvice,
} from '../process/managers/other-managers.js';

export async function otherManagerFindings(node: string, dataDirectory: string): Promise<readonly Finding[]> {
  const { running, enabled } = await otherManagers(dataDirectory);
  const warning = (text: string, fix: readonly string[]): Finding =>
    faultAbout(node, 'other manager', text, fix.join('\n'));
  return [
    ...running.map((one) =>
      warning(`${runningText(one)}: it can promote a second master, and undo settings`, stopAdvice(one)),
    ),
    ...enabled.map((one) => warning(enabledText(one), ['as root on this host:', disableCommand(one)])),
  ];
}
