/** Proves that the master's WAL reaches the repository. */
import type { Session } from '../../cluster/connection/session.js';
import { pollUntil, readUntil } from '../../poll-until.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { CommandFailure, exitCodes } from '../../terminal/exit-codes.js';
import type { PgBackRest } from './pgbackrest.js';

interface Archiver {
  readonly archived: number;
  readonly failed: number;
  readonly isDone: boolean;
}

const archiverSql = `select archived_count::float8 as archived, failed_count::float8 as failed,
  not exists (select from pg_ls_archive_statusdir() where name = $1 || '.ready') as "isDone"
  from pg_stat_archiver`;

/** PostgreSQL tries a segment so often before it pauses. */
const archiverTries = 3;

/** Lets the master complete a segment, and finds that in the repository. Returns its name. */
export async function verifyArchive(
  onMaster: (work: (master: Session) => Promise<string>) => Promise<string>,
  tool: PgBackRest,
  timeoutMs: number,
): Promise<string> {
  const segment = await onMaster((master) => archiveSegment(master, timeoutMs));
  const { archive } = await tool.readState();
  // An NFS client may show an old listing for some seconds.
  const isThere = (): Promise<boolean> => tool.has(`${segment}-`, `${archive}/${segment.slice(0, 16)}`);
  if (await pollUntil({ everyMs: 1000, timeoutMs }, isThere)) return segment;
  throw new Error(`the master has archived ${segment}, but this host does not find it in the repository`);
}

async function archiveSegment({ client }: Session, timeoutMs: number): Promise<string> {
  const read = async (name: string): Promise<Archiver> =>
    (await queryRows<Archiver>(client, archiverSql, [name]))[0] as Archiver;
  let progress = await read('');
  // Without a new record, there would be nothing to switch.
  await queryRows(client, "select pg_create_restore_point('pgkeeper backup setup')");
  const [{ segment }] = (await queryRows(
    client,
    'select pg_walfile_name(pg_switch_wal() - 1) as segment',
  )) as [{ segment: string }];
  const fails = (now: Archiver): boolean => now.failed >= progress.failed + archiverTries;
  const last = await readUntil(
    { everyMs: 250, timeoutMs, progress: () => String(progress.archived) },
    () => read(segment),
    (now) => {
      if (now.archived !== progress.archived) progress = now;
      return now.isDone || fails(now);
    },
  );
  if (last.isDone) return segment;
  throw new CommandFailure(
    fails(last) ? exitCodes.failed : exitCodes.timeout,
    `the master has not archived ${segment}: its archive_command ${fails(last) ? 'fails' : 'hangs, or is not found'}`,
    ["The master's server log has the reason."],
  );
}
