/** The last backup and the last restore test. Their faults are among the warnings. */
import type { Backups } from '../data.js';
import { type Content, h } from './dom.js';
import { ageText, dateText, durationText } from './format.js';
import { panel } from './parts.js';

export function backups({ endedAt, test }: Backups, now: number): Content {
  const when = (at: number): string => `${ageText(now - at)} ago (${dateText(at)})`;
  return panel(
    'backups',
    'Backups',
    null,
    endedAt !== null &&
      h('p', {}, endedAt === 0 ? 'No backup has succeeded yet.' : `The last backup ended ${when(endedAt)}.`),
    h(
      'p',
      {},
      test === null
        ? 'No restore has been tested.'
        : `The last restore test ${test.hasPassed ? 'passed' : 'failed'} on ${test.node} ${when(test.endedAt)}, and took ${durationText(test.durationMs)}.`,
    ),
  );
}
