/** Tests whether the standbys could be copied after a major upgrade. A copy is also the fallback of the links. */
import type pg from 'pg';
import { obstaclesToCopy } from '../../cluster/file-obstacles.js';
import { replicationConninfo } from '../../core/detection/replication-host.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { planReplacement } from '../../process/copy/replacement.js';
import { maskedMessageOf } from '../../text/error-text.js';
import type { CheckInput, Findings } from '../host/host-report.js';

interface Facts {
  readonly isStandby: boolean;
  readonly isDelayed: boolean;
  readonly hasStandbys: boolean;
  readonly replicationHost: string | null;
}

const factsSql = `select pg_is_in_recovery() as "isStandby", current_setting('recovery_min_apply_delay') <> '0' as "isDelayed",
  exists (select from pg_stat_replication) as "hasStandbys",
  (select n ->> 'replicationHost' from pgkeeper.cluster_state, jsonb_array_elements(nodes) n
    where n ->> 'name' = master) as "replicationHost"`;

export async function checkCopy(client: pg.Client, input: CheckInput): Promise<Partial<Findings>> {
  const { dataDirectory, plan, masterConninfo: conninfo } = input;
  const [{ isStandby, isDelayed, hasStandbys, replicationHost }] = (await queryRows(client, factsSql)) as [
    Facts,
  ];
  if (!isStandby && !hasStandbys) return {};
  const why = plan.copy ? '' : ' (a standby that cannot link its files is copied)';
  const obstacles = await obstaclesToCopy(dataDirectory, isStandby ? 'target' : 'source');
  if (obstacles.length > 0 || !isStandby || conninfo === null)
    return { problems: obstacles.map((text) => text + why) };
  const source = replicationConninfo({ conninfo, ...(replicationHost === null ? {} : { replicationHost }) });
  try {
    const request = { source, dataDirectory, binDirectory: plan.newBin, isOutdated: true, isDryRun: true };
    const { whyEmptied } = await planReplacement(request);
    if (whyEmptied === undefined || !(plan.copy || isDelayed)) return {};
    return {
      warnings: [`the data directory is emptied before its copy begins, because ${whyEmptied}`],
    };
  } catch (error) {
    return { problems: [`the master could not be copied to this host: ${maskedMessageOf(error)}${why}`] };
  }
}
