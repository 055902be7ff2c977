/**
 * A marker is a file beside the history files of pgBackRest's archive. It says that a master of the cluster has written
 * that timeline. A server that someone has restored by hand may archive a timeline too, but leaves no marker.
 * Only the name counts.
 */
import { hex8 } from '../../core/formats/timeline-history.js';
import { pushRecord } from './push-copy.js';
import type { Repository } from './repository.js';

export const markerName = (timeline: number): string => `${hex8(timeline)}.pgkeeper`;

export function pushMarker(
  writer: Pick<Repository, 'run'>,
  dataDirectory: string,
  timeline: number,
  ioTimeoutSeconds?: number,
): Promise<void> {
  const text = 'A master of pgkeeper has written this timeline.\n';
  return pushRecord(writer, dataDirectory, markerName(timeline), text, ioTimeoutSeconds);
}
