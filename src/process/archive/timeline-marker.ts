/**
 * A marker is a file beside the history files of pgBackRest's archive. It says that a master of the cluster has written
 * that timeline. A server that someone has restored by hand may archive a timeline too, but leaves no marker.
 * Only the name counts.
 */
import { join } from 'node:path';
import { hex8 } from '../../core/formats/timeline-history.js';
import { pushCopy, withScratchFile } from './push-copy.js';
import type { Repository } from './repository.js';

/** Backup tools skip this folder. */
const folder = 'pgsql_tmp/pgkeeper.marker';
/** pgBackRest 2.55 gives up an unreachable storage after six times this, plus 25 s. Its default is a minute. */
const usualIoTimeoutSeconds = 8;

export const markerName = (timeline: number): string => `${hex8(timeline)}.pgkeeper`;

let lastPush: Promise<unknown> = Promise.resolve();

/** A second push of the same marker succeeds. Pushes take turns, because they share their files here and there. */
export function pushMarker(
  writer: Pick<Repository, 'run'>,
  dataDirectory: string,
  timeline: number,
  ioTimeoutSeconds = usualIoTimeoutSeconds,
): Promise<void> {
  const path = join(folder, markerName(timeline));
  const result = lastPush.then(() =>
    withScratchFile(dataDirectory, path, 'A master of pgkeeper has written this timeline.\n', () =>
      pushCopy(writer, path, `--io-timeout=${ioTimeoutSeconds}`),
    ),
  );
  lastPush = result.catch(() => undefined);
  return result;
}
