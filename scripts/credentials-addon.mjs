// Builds the addon with which root acts as another user on Debian 13's Node.js (src/process/credentials.ts).
import { spawnSync } from 'node:child_process';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const source = fileURLToPath(new URL('../src/process/credentials.c', import.meta.url));

/** Writes credentials.node into `folder`. Returns null, or why it was not built. The file fits every version of Node.js. */
export function buildCredentialsAddon(folder) {
  const headers = join(dirname(process.execPath), '..', 'include', 'node');
  const flags = ['-shared', '-fPIC', '-O2', '-s', '-Wall', '-fstack-protector-strong', '-Wl,-z,relro,-z,now'];
  const args = [...flags, `-I${headers}`, '-o', join(folder, 'credentials.node'), source];
  const { status, error, stderr } = spawnSync('cc', args, { encoding: 'utf8' });
  return status === 0 ? null : (error?.message ?? stderr.trim());
}

/** Whether the Node.js that runs this script refuses to change its user. */
export function needsCredentialsAddon() {
  try {
    process.setegid?.(process.getegid());
    return false;
  } catch (error) {
    return error.message.includes('CVE-2024-22017');
  }
}
