/**
 * Recovery stops only at a commit, but DROP DATABASE invalidates its database and removes the files before it commits.
 * So a recovery to a moment before the drop can lose the database. This finds the drop's first record.
 */
import { join } from 'node:path';
import { type Lsn, parseLsn } from '../../core/formats/lsn.js';
import type { SettingValues } from '../../host/machine/options.js';
import { runProgram } from '../../process/run-command.js';
import type { RecoveryEnd } from './recovery-end.js';
import { type PrivateServerPaths, querySingleUser } from './restored-server.js';

export interface UnfinishedDrop {
  readonly database: string;
  readonly lsn: Lsn;
  /** Other transactions have committed between that record and the end of recovery. */
  readonly hasLaterCommits: boolean;
}

/** Thrown by a recovery that must be repeated on fresh files, and stop before `lsn`. */
export class StopEarlier extends Error {
  readonly lsn: Lsn;

  constructor({ database, lsn }: UnfinishedDrop) {
    super(
      `recovery has replayed the beginning of DROP DATABASE ${database}; restoring again, to stop before it`,
    );
    this.lsn = lsn;
  }
}

/** A database that an interrupted drop has left invalid long ago must not cost a search of the whole archive. */
const maxSegments = 64;

const invalidSql = `select coalesce(json_agg(json_build_array(datname, pg_relation_filenode('pg_database'), ctid)), '[]')::text
  from pg_database where datconnlimit = -2`;

const script = `cd "$1" && ln -sf "$2" "$3" || exit
LC_ALL=C "$4" "$3" 2>/dev/null | LC_ALL=C sed -n -E 's/.* lsn: ([^,]*),.* desc: (COMMIT|INPLACE.*).*/\\1 \\2/p'; rm "$3"`;

/** `segments` are those that recovery has replayed, oldest first. The server must be stopped. */
export async function findUnfinishedDrops(
  place: PrivateServerPaths,
  settings: SettingValues,
  segments: readonly string[],
  { end, fetch }: Pick<RecoveryEnd, 'end' | 'fetch'>,
): Promise<readonly UnfinishedDrop[]> {
  const rows = JSON.parse(
    (await querySingleUser(place, settings, invalidSql)) ?? '[]',
  ) as readonly string[][];
  const sought = new Map(
    rows.map(([database = '', file, ctid = '']) => {
      const [block, item] = ctid.slice(1, -1).split(',');
      return [database, new RegExp(`^INPLACE off:? ${item}\\b.* rel 1664/0/${file} blk ${block}\\b`)];
    }),
  );
  const drops: UnfinishedDrop[] = [];
  let hasLaterCommits = false;
  for (const name of segments.slice(-maxSegments).toReversed()) {
    if (sought.size === 0) break;
    for (const { lsn, text } of (await readRecords(place, name, fetch)).toReversed()) {
      if (lsn >= end) continue;
      hasLaterCommits ||= text === 'COMMIT';
      const [database] = [...sought].find(([, pattern]) => pattern.test(text)) ?? [];
      if (database !== undefined && sought.delete(database)) drops.push({ database, lsn, hasLaterCommits });
    }
  }
  return drops;
}

/** The commits, and the updates in place, of which one marks a database as invalid. */
async function readRecords(
  { folder, sockets, binDirectory, signal }: PrivateServerPaths,
  name: string,
  fetch: RecoveryEnd['fetch'],
): Promise<readonly { readonly lsn: Lsn; readonly text: string }[]> {
  let output = '';
  await fetch(name, async (path) => {
    const args = ['-c', script, 'sh', sockets, path, name, join(binDirectory, 'pg_waldump')];
    const options = { timeoutMs: null, asOwnerOf: folder, readsAll: true, signal, maxCaptured: Infinity };
    output += (await runProgram('/bin/sh', args, options)).captured;
  });
  return [...output.matchAll(/^([0-9A-F]+\/[0-9A-F]+) (.*)$/gm)].map(([, lsn = '', text = '']) => ({
    lsn: parseLsn(lsn),
    text,
  }));
}
