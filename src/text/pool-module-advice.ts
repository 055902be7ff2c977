/** Tells an operator that pools need pgkeeper's module in the servers, and how to get there. */
import type { Platform } from './platform-advice.js';

export const poolModule = 'the module pg_keeper of release 0.10.0 or later';

/** The end of a cause, which the master's name precedes. */
export const lacksPoolModule = `has not loaded ${poolModule}, which the pool needs`;

export function loadModuleFix(nodes: readonly string[], platform: Platform): string {
  const names = nodes.join(', ');
  if (platform === 'run') return `recreate ${names} with the image of this release, one node at a time`;
  return `install this release with its pg_keeper.so on ${names}, have pg_keeper in shared_preload_libraries (docs/gate.md), and run: pgkeeper restart ${nodes.length === 1 ? names : ''}`.trim();
}

export function renewPoolFix(platform: Platform): string {
  return platform === 'run'
    ? "recreate the pool's container with the image of this release: POOL_IMAGE in Compose, pooler.image with Helm"
    : "run as root on the pool's host: pgkeeper proxy-config --pooler --install --restart";
}
