// Writes the scripts that dpkg runs when it installs, upgrades or removes the .deb.
import { join } from 'node:path';
import { write } from './files.mjs';
import { template } from './project.mjs';
import { systemNode } from './system-runtime.mjs';

/** A step has the files with its shell functions, and the line that calls them. */
function script(steps) {
  const functions = ['worker-units.sh', ...steps.flatMap(({ files }) => files)].map(template);
  return ['#!/bin/sh\nset -e\n', ...functions, ...steps.map(({ call }) => `${call}\n`)].join('\n');
}

export function writeMaintainerScripts(folder, runtime, gates) {
  const preinst = [
    {
      files: ['running-programs.sh', 'refuse-old-release.sh'],
      // $2 is the installed version.
      call: 'if [ "$1" = upgrade ]; then refuse_old_release "$2"; fi',
    },
  ];
  const postinst = [
    {
      files: ['restart-workers.sh'],
      // $2 is the previous version, and is empty at the first installation.
      call: 'if [ "$1" = configure ] && [ -n "$2" ]; then restart_workers deb-systemd-invoke; fi',
    },
  ];
  const prerm = [
    {
      files: ['running-programs.sh', 'refuse-removal.sh', 'refuse-gate-removal.sh'],
      call: `if [ "$1" = remove ]; then refuse_removal; refuse_gate_removal ${gates.majors.join(' ')}; fi`,
    },
  ];
  if (!runtime.isBundled) {
    // The bytecode comes first, because it shortens the time without a worker.
    postinst.unshift(
      { files: ['store-bytecode.sh'], call: 'if [ "$1" != abort-remove ]; then store_bytecode; fi' },
      { files: ['name-old-workers.sh'], call: 'if [ "$1" = triggered ]; then name_old_workers; fi' },
    );
    // Also at an upgrade, because a package with a bundled Node.js would leave these files behind.
    prerm.push({ files: ['store-bytecode.sh'], call: 'remove_bytecode' });
    write(join(folder, 'triggers'), `interest-noawait ${systemNode}\n`);
  }
  write(join(folder, 'preinst'), script(preinst), 0o755);
  write(join(folder, 'postinst'), script(postinst), 0o755);
  write(join(folder, 'prerm'), script(prerm), 0o755);
}
