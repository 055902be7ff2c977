/**
 * Asks pgBackRest whether a new cluster may archive into its repository. If the stanza has a cluster, all volumes were
 * lost. An empty cluster would hide that from the applications, and could never archive.
 */

import { dirname } from 'node:path';
import type { SettingValues } from '../host/machine/options.js';
import { misreadVariable } from '../process/archive/passphrase.js';
import { pgBackRestCallOf } from '../process/archive/pgbackrest-call.js';
import { parseJson } from '../process/archive/repository.js';
import { causeOf } from '../process/backup-output.js';
import { runShell } from '../process/run-command.js';
import { oneLine } from '../text/one-line.js';
import { parseBoolean } from '../text/setting-values.js';

const timeoutMs = 30_000;
/** pgBackRest's status for a stanza that has no folder. */
const missingStanza = 1;

const waysOn =
  'No empty cluster is created. Either restore the backup with --from-backup (with Compose, PGKEEPER_FROM_BACKUP as in docs/compose-backups.md; in the Helm chart, restore.stanza with createCluster=true), or begin anew with a new stanza (in archive_command if you give one, else in PGBACKREST_STANZA; in the Helm chart, backup.stanza)';

/** The `info` command for the repository of archive_command. Null if that does not call pgBackRest. */
export function infoCommandOf(settings: SettingValues): string | null {
  if (parseBoolean(settings['archive_mode'] ?? 'off') === false) return null;
  const call = pgBackRestCallOf(settings['archive_command'] ?? '');
  return call === null ? null : `${call} --output=json info`.replaceAll('%%', '%');
}

/**
 * An archive_command of `pgkeeper set` is lost with the volumes. pgBackRest's variables remain, and the image always
 * has one. Without PGBACKREST_STANZA, every stanza of the repository counts.
 */
function defaultInfoCommand(env: NodeJS.ProcessEnv): string | null {
  return Object.keys(env).some((name) => name.startsWith('PGBACKREST_'))
    ? "if command -v pgbackrest >/dev/null; then pgbackrest --output=json info; else echo '[]'; fi"
    : null;
}

interface Status {
  readonly status: { readonly code: number; readonly message: string };
}

interface Stanza extends Status {
  readonly name: string;
  readonly db: readonly unknown[];
  readonly repo?: readonly Status[];
}

/** Null if a cluster may be created. `info` exits with 0 also if it cannot read the repository, so its output decides. */
export async function repositoryObstacle(command: string, dataDirectory: string): Promise<string | null> {
  const options = { timeoutMs, asOwnerOf: dirname(dataDirectory), readsAll: true, maxCaptured: Infinity };
  const { ok, timedOut, exit, captured: output } = await runShell(command, options);
  const unreadable = (why: string): string =>
    `the backup repository cannot be read, and may have a cluster (${oneLine(why).slice(0, 300)}). Make it readable. ${waysOn}`;
  if (!ok || !/^\[/m.test(output)) return unreadable(timedOut ? 'no answer' : output || exit);
  for (const stanza of parseJson<readonly Stanza[]>(output)) {
    if (stanza.db.length > 0)
      return `no node has data, but the stanza ${stanza.name} of the backup repository has a cluster. ${waysOn}`;
    const faulty = (stanza.repo ?? [stanza]).find(({ status }) => status.code !== missingStanza);
    if (faulty !== undefined) return unreadable(oneLine(causeOf(faulty.status.message)));
  }
  return misreadVariable(process.env);
}

const againMs = 5000;

/** Returns the latest verdict at once, because a repository that hangs must not keep a node from joining. */
export function watchRepository(settings: () => SettingValues, dataDirectory: string): () => string | null {
  let verdict: string | null = 'the backup repository is being read';
  let dueAt = 0;
  return () => {
    const command = infoCommandOf(settings()) ?? defaultInfoCommand(process.env);
    if (command === null) return null;
    if (performance.now() >= dueAt) {
      dueAt = Number.POSITIVE_INFINITY;
      void repositoryObstacle(command, dataDirectory)
        .catch(() => `the answer of pgbackrest info cannot be read. ${waysOn}`)
        .then((found) => {
          [verdict, dueAt] = [found, performance.now() + againMs];
        });
    }
    return verdict;
  };
}
