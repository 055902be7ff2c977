/**
 * The system calls that change the user. Node.js 20 refuses them beside a distribution's libuv, as in Debian 13, because
 * an io_uring's kernel thread would keep root's rights (CVE-2024-22017). Since release 1.49, libuv starts that thread only
 * for a program that asks for it, and Node.js does not. Node.js 24 allows the calls there, and so does our addon.
 */
import { fileURLToPath } from 'node:url';
import { messageOf } from '../text/error-text.js';

type Call = 'setuid' | 'seteuid' | 'setgid' | 'setegid' | 'setgroups' | 'initgroups';
type Addon = (name: Call, ids: readonly number[]) => void;

let addon: Addon | null = null;

/** It lies in dist/, beside the bundle. The tests run this module from build/src/process. */
function addonPath(): string {
  const folder = import.meta.url.endsWith('/credentials.js') ? '../../../dist/' : '';
  return fileURLToPath(new URL(`${folder}credentials.node`, import.meta.url));
}

function loadAddon(): Addon {
  const advice = 'Install the .deb of pgkeeper, or use an official build of Node.js';
  const [major = 0, minor = 0] = process.versions.uv.split('.').map(Number);
  if (major === 1 && minor < 49) throw new Error(`this Node.js cannot act as another user. ${advice}`);
  const loaded = { exports: {} };
  try {
    process.dlopen(loaded, addonPath());
  } catch (error) {
    throw new Error(
      `this Node.js cannot act as another user without an addon (${messageOf(error)}). ${advice}`,
    );
  }
  return loaded.exports as Addon;
}

/** Does nothing on a system without that call. */
export function changeCredentials(name: Call, ...ids: readonly number[]): void {
  if (addon === null)
    try {
      // The type declarations of Node.js lack initgroups.
      const own = (process as unknown as Partial<Record<Call, (...args: unknown[]) => void>>)[name];
      return name === 'setgroups' ? own?.(ids) : own?.(...ids);
    } catch (error) {
      if (!messageOf(error).includes('CVE-2024-22017')) throw error;
      addon = loadAddon();
    }
  addon(name, ids);
}
