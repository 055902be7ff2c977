/** What `uninstall` says about WAL that the archive lacks. It removes none, because there may be no other copy. */

import { pendingFiles } from '../../process/archive/pending-wal.js';
import { unarchivedTimelines } from '../../process/archive/unarchived-timelines.js';
import { findSideFolder } from '../../process/copy/side-folder.js';

export async function unarchivedWalNotes(dataDirectory: string, node: string): Promise<readonly string[]> {
  const notes: string[] = [];
  const { timelines } = await unarchivedTimelines(dataDirectory, node);
  if (timelines.length > 0)
    notes.push(
      `pgkeeper.unarchived stays in ${dataDirectory}. It lists the timelines that began here while archive_mode was off: ${timelines.join(', ')}. No worker will archive them now. If you archive WAL, take a new base backup. Then you may remove the file`,
    );
  const folder = await findSideFolder(dataDirectory, 'pending-wal');
  if (folder !== null && (await pendingFiles(dataDirectory)).some(({ hasCopy }) => hasCopy))
    notes.push(
      `${folder} stays. It has WAL that is not archived, and may exist nowhere else. No worker will archive it now, so take a new base backup. Keep the folder while you need older backups`,
    );
  return notes;
}
