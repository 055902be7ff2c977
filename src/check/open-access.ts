/** Finds a node of `pgkeeper run` from before release 0.10.0, for which nobody has chosen --access. */
import type pg from 'pg';
import { about, type Finding } from '../cluster/diagnosis/finding.js';
import { readServerFile } from '../postgres/registry/cluster-settings.js';
import { accessFileName, runSettingsName } from '../process/platform.js';

export async function openAccessFindings(node: string, client: pg.Client): Promise<readonly Finding[]> {
  // Another check reports a role that may not read the server's files.
  const has = async (name: string): Promise<boolean> =>
    (await readServerFile(client, name).catch(() => null)) !== null;
  if (!(await has(runSettingsName)) || (await has(accessFileName))) return [];
  const text =
    'unless your own rules say otherwise, this node admits clients without TLS, and the roles postgres and pgkeeper from every address';
  const fix =
    'when your applications use TLS and roles of their own, restart the nodes one at a time with PGKEEPER_ACCESS=restricted (in the Helm chart: access=restricted). With the value open, nobody is cut off, and this warning ends. See docs/container-tls.md';
  return [about('warning', node, 'open access', text, fix)];
}
