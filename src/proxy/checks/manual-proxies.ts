/** Advice for a host whose proxies are missing or manual, in a cluster whose workers keep the proxies current. */

import { join } from 'node:path';
import { about, type Finding } from '../../cluster/diagnosis/finding.js';
import { readFileOrEmpty } from '../../process/read-file-or-empty.js';
import { installedProxyFolder } from '../../process/systemd/proxy-units.js';
import type { Settings } from '../../settings/settings.js';
import { managerIn, savedFileName } from '../files/managed.js';

export function manualProxyAdvice(
  node: string,
  { hostSetup = [] }: Partial<Pick<Settings, 'hostSetup'>>,
): readonly Finding[] {
  if (!hostSetup.includes('pool')) return [];
  const saved = readFileOrEmpty(join(installedProxyFolder(), savedFileName));
  if (managerIn(saved) !== null) return [];
  const text =
    saved === ''
      ? 'pg_keeper.host_setup asks for a pool on each node, and this host has none'
      : "this host's proxies are manual, so they miss later changes of the nodes, the client rules and max_connections";
  return [
    about(
      'warning',
      node,
      'manual proxies',
      text,
      'as root on this host: pgkeeper proxy-config --pooler --install',
    ),
  ];
}
