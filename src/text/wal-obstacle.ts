/** Says why a worker cannot free WAL, and what the operator can do. */

export interface ObstacleText {
  readonly why: string;
  readonly advice: string;
}

export function obstacleText({ kind, name }: { readonly kind: string; readonly name: string }): ObstacleText {
  const freeUpSpace = 'free up space on that disk, but never delete files from pg_wal';
  switch (kind) {
    case 'slot':
      return {
        why: `the slot "${name}" holds the WAL`,
        advice: `let its consumer catch up, or ${freeUpSpace}; if the slot is yours and nobody needs it, drop it`,
      };
    case 'archive':
      return { why: 'the WAL is not archived yet', advice: `repair the archive, or ${freeUpSpace}` };
    case 'wal_keep_size':
      return { why: 'wal_keep_size holds the WAL', advice: `lower it with pgkeeper set, or ${freeUpSpace}` };
    case 'replay':
      return { why: 'the WAL is not replayed yet', advice: `let the replay catch up, or ${freeUpSpace}` };
    default:
      return { why: 'no slot holds much WAL', advice: freeUpSpace };
  }
}
