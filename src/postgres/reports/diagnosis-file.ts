/** What a worker publishes for the views health and findings. functions/diagnosis.sql reads it. */
import type pg from 'pg';
import { queryWithTimeout } from '../client/connect.js';

/** In the data directory. No backup, copy or rewind takes the files of that folder along. */
export const diagnosisFile = 'pg_stat_tmp/pgkeeper.diagnosis';

export interface PublishedFinding {
  readonly severity: string;
  readonly node: string | null;
  readonly topic: string;
  readonly message: string;
  readonly fix: string;
  readonly code?: string;
  readonly subject?: string;
  /** Planned work explains it. */
  readonly isPlanned?: boolean;
}

export interface PublishedDiagnosis {
  /** Of the cluster state that was diagnosed. */
  readonly epoch: number;
  readonly version: number;
  readonly master: string | null;
  readonly canFailOver: boolean | null;
  readonly nextMaster: string | null;
  readonly reason: string | null;
  readonly findings: readonly PublishedFinding[];
  /** The servers that did not answer or have no worker. Their other findings are unknown. */
  readonly unobserved?: readonly string[];
  /** The nodes whose workers have not run their checks yet. */
  readonly unchecked?: readonly string[];
}

export interface FailedDiagnosis extends Pick<PublishedDiagnosis, 'epoch' | 'version'> {
  /** Why there is none. */
  readonly unknown: string;
}

/** The text is ASCII, which passes every server encoding. The file expires when `node` is silent for `maxSilenceMs`. */
export function formatDiagnosis(
  diagnosis: PublishedDiagnosis | FailedDiagnosis,
  node: string,
  maxSilenceMs: number,
): string {
  return JSON.stringify({ ...diagnosis, node, maxSilenceMs, writtenAt: Date.now() }, (_, value) =>
    typeof value === 'string' ? value.replace(/[^\n -~]/g, '?') : value,
  );
}

/** Null unless that server's worker keeps one current. */
export async function readDiagnosis(
  client: pg.Client,
  timeoutMs: number,
): Promise<PublishedDiagnosis | null> {
  const sql = `select d from pgkeeper.diagnosis(false) d where not d ? 'unknown'`;
  return (await queryWithTimeout(client, sql, [], timeoutMs)).rows[0]?.d ?? null;
}
