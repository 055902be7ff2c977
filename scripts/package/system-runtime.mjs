// The distribution's Node.js as the runtime of a .deb. The package has only a link to it, and apt keeps it patched.
import { spawnSync } from 'node:child_process';
import { architectureNames } from './runtime.mjs';

export const systemNode = '/usr/bin/node';
export const nodeDependency = 'nodejs (>= 20.19)';

/** Whether this script runs on the Node.js of Debian or a derivative. NodeSource's package of that name has no libnode. */
export function runsOnDebianNode() {
  if (process.execPath !== systemNode) return false;
  const { stdout } = spawnSync('dpkg-query', ['--status', 'nodejs'], { encoding: 'utf8' });
  return /^Depends:.*\blibnode\d/m.test(stdout ?? '');
}

/** The counterpart of `chooseRuntime`'s result. The build machine needs no Node.js of the distribution for it. */
export function systemRuntime() {
  return { isBundled: false, licences: [], names: architectureNames(process.platform, process.arch) };
}
