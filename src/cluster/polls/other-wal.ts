/** Compares the master's WAL with that of each standby that cannot stream, as the workers do (I31). */
import { followsNobody } from '../../core/detection/following.js';
import { isSameSpan } from '../../core/detection/wal-comparison.js';
import { hasOwnWal } from '../../core/history/own-wal.js';
import type { Observation, Voter, WalVerdict } from '../../core/model/types.js';
import { compareWal } from '../../postgres/voting/wal-comparison.js';

/** `ahead`: the standby has WAL beyond the master's end, so there is nothing to compare yet. */
export type OtherWal = Exclude<WalVerdict, 'same' | 'failed'> | 'ahead';

export interface ObservedNode {
  readonly voter: Voter;
  readonly observation: Observation;
  /** Its worker reports why it does not stream. To correct that error could overwrite its WAL. */
  readonly hasStreamingError: boolean;
}

/** Null if the master has the standby's WAL, or if that cannot be told. A standby that streams costs nothing. */
export async function findOtherWal(
  standby: ObservedNode,
  master: ObservedNode,
  timeoutMs: number,
): Promise<OtherWal | null> {
  const [ofStandby, ofMaster] = [standby.observation, master.observation];
  const isStopped = followsNobody(ofStandby) || (standby.hasStreamingError && ofStandby.walReceiver === null);
  if (!isStopped || ofStandby.fenced || ofMaster.inRecovery || !isSameSpan(ofStandby, ofMaster)) return null;
  const { timeline, received } = ofStandby;
  if (received > ofMaster.received) return hasOwnWal(ofStandby, ofMaster) ? null : 'ahead';
  const serverOf = ({ voter: { conninfo }, observation: { startedAt } }: ObservedNode) => ({
    conninfo,
    database: null,
    startedAt,
  });
  const servers = { master: serverOf(master), standby: serverOf(standby) };
  const verdict = await compareWal(
    { voter: standby.voter.name, ...servers, timeline, received, timeoutMs },
    '',
  );
  return verdict === 'same' || verdict === 'failed' ? null : verdict;
}
