/** The command lines with which `init --from-backup` restores another backup or timeline. */
import type { Services } from '../../host/units/services.js';
import type { OtherSource, SourceRequest } from './restore-source.js';
import { lineWith } from './target-options.js';

/** `run` has no options for these, so its advice names those of pgBackRest. */
function inContainer(other: OtherSource): string {
  const option = 'backup' in other ? `--set=${other.backup}` : `--target-timeline=${other.targetTimeline}`;
  return `add ${option} to pgBackRest's command in PGKEEPER_FROM_BACKUP`;
}

export function otherRestores(
  isInContainer: boolean,
  services: Pick<Services, 'worker' | 'server'> | null,
): Pick<SourceRequest, 'lineFor' | 'adviceFor'> {
  if (isInContainer)
    return {
      lineFor: inContainer,
      adviceFor: (other) => `${inContainer(other)}, and start again with empty volumes`,
    };
  const words = process.argv.slice(2);
  const forced = words.includes('--force') ? words : [...words, '--force'];
  const stop =
    services === null
      ? 'stop the worker and the server, and run:'
      : `run: systemctl stop ${services.worker} ${services.server};`;
  return {
    lineFor: (other) => lineWith(words, other),
    adviceFor: (other) => `${stop} ${lineWith(forced, other)}`,
  };
}
