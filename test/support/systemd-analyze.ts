/** Whether `systemd-analyze verify` works here. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';

export function whyNoSystemdAnalyze(): string | null {
  if (spawnSync('systemd-analyze', ['--version']).status !== 0)
    return 'no systemd-analyze (apt-get install systemd)';
  // A container or chroot has not booted, and only root can create that folder.
  return process.getuid?.() === 0 || existsSync('/run/systemd')
    ? null
    : 'systemd-analyze needs the folder /run/systemd';
}
