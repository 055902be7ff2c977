/** The changes of master in the shape of Patroni's `GET /history`. Pure. */
import { parseLsn } from '../../core/formats/lsn.js';
import { type MasterChange, reasonText } from '../../postgres/registry/history.js';

/** Like a timeline history file, a line has the timeline that ended, and the position where it did. An upgrade ends none. */
export function patroniHistory(changes: readonly MasterChange[]): readonly (readonly unknown[])[] {
  return changes
    .map(({ timeline, lsn, reason, at, to }, i) => [
      // A promotion can skip timeline numbers, so the previous change is the better source.
      changes[i - 1]?.timeline ?? (timeline === null ? null : timeline - 1),
      lsn === null ? null : Number(parseLsn(lsn)),
      reason === null ? null : reasonText(reason),
      at.replace('Z', '000+00:00'),
      to,
    ])
    .filter((_, i) => changes[i]?.reason !== 'upgrade');
}
