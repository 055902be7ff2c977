/** A folder of PostgreSQL's programs in which a test can hold up one call of pg_ctl or pg_basebackup. */
import { existsSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../src/testbed/until.js';
import { installation, setupFolder } from './setup-host.js';

export function heldPrograms() {
  const binDirectory = setupFolder();
  const [pattern, reached] = [join(binDirectory, 'pattern'), join(binDirectory, 'reached')];
  for (const name of readdirSync(installation.binDirectory)) {
    const [real, path] = [join(installation.binDirectory, name), join(binDirectory, name)];
    const wait = `while echo "${name} $*" | grep -qsf ${pattern}; do : > ${reached}; sleep 0.1; done`;
    if (name !== 'pg_ctl' && name !== 'pg_basebackup') symlinkSync(real, path);
    else writeFileSync(path, `#!/bin/sh\n${wait} 2>/dev/null\nexec ${real} "$@"\n`, { mode: 0o755 });
  }
  return {
    installation: { ...installation, binDirectory },
    remove: () => rmSync(binDirectory, { recursive: true }),
    /** Resolves when a call that begins with these words is waiting. */
    hold(call: string) {
      rmSync(reached, { force: true });
      writeFileSync(pattern, `^${call}\n`);
      return until(`${call} is called`, () => existsSync(reached), 60_000);
    },
    release: () => rmSync(pattern, { force: true }),
  };
}
