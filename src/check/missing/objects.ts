/** Finds tables, views, functions and triggers of the registry that were dropped or disabled. */

import type pg from 'pg';
import { type Finding, faultAbout } from '../../cluster/diagnosis/finding.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { missingObjects } from '../../postgres/registry/objects.js';
import { checkSchemaVersion, installedSchema } from '../../postgres/registry/schema-version.js';
import { programVersion } from '../../terminal/version.js';

/** The objects are the same on every node, so only the master's are examined. */
export async function objectFindings(client: pg.Client): Promise<readonly Finding[]> {
  if ((await queryRows(client, 'select where pg_is_in_recovery()')).length > 0) return [];
  const schema = await installedSchema((sql) => queryRows(client, sql));
  if (checkSchemaVersion(schema, programVersion()).kind !== 'usable') return [];
  return registryFindings(await missingObjects(client));
}

function registryFindings(missing: readonly string[]): readonly Finding[] {
  if (missing.length === 0) return [];
  const text = `the registry has lost ${missing.join(', ')}`;
  const fix = 'enable a disabled trigger; create a dropped object as docs/missing-files.md says';
  return [faultAbout(null, 'registry objects', text, fix)];
}
