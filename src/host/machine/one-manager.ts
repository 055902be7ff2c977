/** `init` and `join` leave a server alone while another failover manager runs for it. */
import {
  disableCommand,
  enabledText,
  otherManagers,
  runningText,
  stopAdvice,
} from '../../process/managers/other-managers.js';
import { refused } from '../../terminal/exit-codes.js';
import { shellWord } from '../../text/shell-word.js';
import type { SetupOptions } from './options.js';

/** Returns a note for each manager that is stopped, but would start at boot. */
export async function refuseOtherManagers(
  dataDirectory: string,
  { replacesPatroni }: SetupOptions,
): Promise<readonly string[]> {
  const { running, enabled } = await otherManagers(dataDirectory);
  const stays = ({ program }: { readonly program: string }): boolean =>
    program !== 'patroni' || replacesPatroni === undefined;
  const manager = running.find(stays);
  if (manager === undefined)
    return enabled.filter(stays).map((one) => `${enabledText(one)}. Run: ${disableCommand(one)}`);
  const [sentence = '', ...commands] = stopAdvice(manager);
  const move = `To move the cluster with its settings, run pgkeeper init --from-patroni ${shellWord(manager.path ?? 'FILE')} on the leader, and then join --from-patroni on each standby.`;
  throw refused(`${runningText(manager)}, and two managers can make two masters; nothing was changed`, [
    ...(manager.program === 'patroni' ? [move] : []),
    `${manager.program === 'patroni' ? 'Or' : 'First'} end that manager: ${sentence}`,
    ...commands.map((command) => `  ${command}`),
    'docs/moving.md has the whole move.',
  ]);
}
