/** How `proxy-config` reaches the cluster. Root takes the rights of the server's owner only for that. */

import { conninfoOf } from '../../cluster/connection/connection-options.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { actingAs } from '../../process/change-user.js';
import { printStderr } from '../../terminal/output.js';
import { parseTimeout } from '../../terminal/timeout-option.js';
import { ClusterChanges } from './changes.js';
import type { ProxyOptions } from './options.js';

export interface ClusterAccess {
  readonly conninfo: string;
  readonly timeoutMs: number;
  /** `work` must start no program. */
  readonly asLogin: <T>(work: () => Promise<T>) => Promise<T>;
  readonly changing: <T>(work: (changes: ClusterChanges) => Promise<T>) => Promise<T>;
}

export function clusterAccessOf(
  options: ProxyOptions,
  tell: (line: string) => void = printStderr,
): ClusterAccess {
  const { actsAs } = options;
  const [conninfo, timeoutMs] = [conninfoOf(options), parseTimeout(options)];
  const asLogin = <T>(work: () => Promise<T>): Promise<T> => (actsAs ? actingAs(actsAs, work) : work());
  let announced = '';
  const announce = (line: string): void => {
    if (line !== announced) tell(line);
    announced = line;
  };
  const changing = <T>(work: (changes: ClusterChanges) => Promise<T>): Promise<T> =>
    asLogin(() =>
      onMaster(conninfo, async (master) => work(await ClusterChanges.begin(master, timeoutMs)), { announce }),
    );
  return { conninfo, timeoutMs, asLogin, changing };
}
