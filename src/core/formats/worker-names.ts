/** Node names in a worker's application_name. It has room for 63 bytes, and the node name comes last. */

/** Replaces the end of a node name that does not fit. */
export const cutMark = '...';

/** The room for a name after the longest prefix, 'pgk standby:suspecting '. Names are ASCII. */
export const shownNameLength = 40;

/** A truncated name matches every node whose name begins with it. */
export function matchesNodeName(shown: string, node: string): boolean {
  return shown === node || (shown.endsWith(cutMark) && node.startsWith(shown.slice(0, -cutMark.length)));
}
