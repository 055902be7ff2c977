/**
 * The replication slot that pgkeeper maintains for each node on every other node. Its name is derived from
 * the node's name and is the same on every server, so a re-pointed standby keeps its primary_slot_name.
 */

/** pgkeeper manages every slot with this prefix. */
export const slotPrefix = 'pgkeeper_node_';
/** PostgreSQL's own limit, in bytes. */
const longestName = 63;

/**
 * The name of a node's slot. Slot names allow only lower-case letters, digits and underscores, while node
 * names allow any printable ASCII. If a character is replaced or the name is too long, a hash keeps it
 * unique. Case needs no hash, because no two node names differ only in case.
 */
export function slotNameOf(node: string): string {
  const plain = node.toLowerCase();
  const legal = plain.replace(/[^a-z0-9_]/g, '_');
  const name = slotPrefix + legal;
  if (legal === plain && name.length <= longestName) return name;
  const mark = `_${hashOf(plain)}`;
  return name.slice(0, longestName - mark.length) + mark;
}

export function isManagedSlot(name: string): boolean {
  return name.startsWith(slotPrefix);
}

/** The temporary slot from which a standby makes its copy of a logical slot. */
export function draftNameOf(slot: string): string {
  return `pgkeeper_draft_${slot.slice(0, 39)}_${hashOf(slot)}`;
}

/** FNV-1a, 32 bit, as 8 hexadecimal digits. */
function hashOf(text: string): string {
  let hash = 0x811c9dc5;
  for (const char of text) hash = Math.imul(hash ^ char.charCodeAt(0), 0x01000193);
  return (hash >>> 0).toString(16).padStart(8, '0');
}
