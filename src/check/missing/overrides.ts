/** Finds the worker's lines that postgresql.auto.conf has lost, while the server has not reloaded it yet. */

import type pg from 'pg';
import { type Finding, faultAbout } from '../../cluster/diagnosis/finding.js';
import { fileSettingNameSql } from '../../postgres/client/file-settings.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';

/** Writing them back here could undo a newer value of the worker, such as its ballot in an election. */
const lostSql = `select name from pg_settings
  where name in ('primary_conninfo', 'primary_slot_name') and pg_is_in_recovery()
    and setting <> '' and sourcefile like '%/postgresql.auto.conf'
    and name not in (select ${fileSettingNameSql} from pg_file_settings where name is not null)
  order by name`;

export async function overrideFindings(client: pg.Client, node: string): Promise<readonly Finding[]> {
  const names = (await queryRows<{ name: string }>(client, lostSql)).map(({ name }) => name);
  if (names.length === 0) return [];
  const text = `postgresql.auto.conf has lost ${names.join(', ')}, so this standby stops streaming at its next reload or start, until its worker has written that again`;
  return [
    faultAbout(
      node,
      'postgresql.auto.conf',
      text,
      `on ${node}, while the master is healthy: SELECT pg_reload_conf();`,
    ),
  ];
}
