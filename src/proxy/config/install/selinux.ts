/** Refuses a host whose SELinux would keep HAProxy from its ports and files. The rules are those of RHEL 9's policy. */

import { readFileOrEmpty } from '../../../process/read-file-or-empty.js';
import { runProgram } from '../../../process/run-command.js';
import { managedProxyFolder } from '../../../process/systemd/proxy-units.js';
import { refused } from '../../../terminal/exit-codes.js';

const [boolean, label] = ['haproxy_connect_any', 'haproxy_var_lib_t'];

/** `selinuxfs` is where the kernel shows its state. */
export async function refuseConfinedHaproxy(
  isManaged: boolean,
  selinuxfs = '/sys/fs/selinux',
): Promise<void> {
  const state = readFileOrEmpty(`${selinuxfs}/booleans/${boolean}`);
  // A policy without the boolean does not confine HAProxy.
  if (!readFileOrEmpty(`${selinuxfs}/enforce`).startsWith('1') || state === '') return;
  const options = { timeoutMs: 30_000, readsAll: true, keepsRoot: true };
  const lacksLabel =
    isManaged &&
    !(await runProgram('matchpathcon', ['-n', managedProxyFolder], options)).output.includes(`:${label}:`);
  const commands = [
    ...(state.startsWith('1') ? [] : [`setsebool -P ${boolean} on`]),
    ...(lacksLabel
      ? [
          `semanage fcontext -a -t ${label} '${managedProxyFolder}(/.*)?'`,
          `mkdir -p ${managedProxyFolder} && restorecon -R ${managedProxyFolder}`,
        ]
      : []),
  ];
  if (commands.length > 0)
    throw refused('SELinux would keep HAProxy from its ports or its files; nothing was changed', [
      'Run these commands, and repeat this one:',
      ...commands,
    ]);
}
