/** Says which slots of a server the worker may give up for room (wal-space.ts), and which it must leave. */
import type { Lsn } from '../formats/lsn.js';
import { draftNameOf, slotNameOf } from '../formats/slot-names.js';
import { isPresent, type OwnSlotPoll, type SlotPoll } from './slot-plan.js';
import type { WalHolder } from './wal-space.js';

/** A slot of any type that holds WAL. */
export interface HoldingSlot {
  readonly name: string;
  readonly active: boolean;
  readonly temporary: boolean;
  readonly restart: Lsn;
}

export interface SlotOwners {
  readonly own: OwnSlotPoll;
  /** On a standby that reaches its master. */
  readonly master: SlotPoll | null;
  /** The worker's copies of users' physical slots. */
  readonly copies: readonly string[];
  /** The master's logical slots that the worker copies. */
  readonly logicalCopies: readonly string[];
}

const runningCopySlot = /^pgkeeper_(clone|copy)_\d+$/;

export function slotHolders(slots: readonly HoldingSlot[], owners: SlotOwners): readonly WalHolder[] {
  const { own, master, copies, logicalCopies } = owners;
  const servers = [...own.nodes, ...(own.replicas ?? [])];
  return slots.flatMap(({ name, active, temporary, restart: from }): WalHolder | [] => {
    const server = servers.find((one) => slotNameOf(one) === name);
    // A standby's slot for the master follows the checkpoints.
    if (server === own.master && own.inRecovery) return [];
    const isAbsent = (node: string) =>
      active ? own.silent?.includes(node) : !isPresent(own.inRecovery ? master : own, node);
    if (server !== undefined && isAbsent(server)) return { kind: 'absent-node', name, from };
    if (temporary && runningCopySlot.test(name)) return { kind: 'running-copy', name, from };
    // After a promotion, a copy is the original.
    if (!own.inRecovery) return { kind: 'slot', name, from };
    if (!active && copies.includes(name)) return { kind: 'user-copy', name, from };
    const original = logicalCopies.find((one) => (active ? draftNameOf(one) : one) === name);
    return original === undefined
      ? { kind: 'slot', name, from }
      : { kind: 'logical-copy', name: original, from };
  });
}
