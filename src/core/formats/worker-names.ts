/** Whose session is that? application_name has room for 63 bytes, and the name of a node comes last. */

/** Stands for the end of a name that application_name had no room for. */
export const cutMark = '...';

/** What is left of a name behind the longest beginning, 'pgk standby:suspecting '. Names are ASCII. */
export const shownNameLength = 40;

/** A name that was cut may be that of any node which begins so. */
export function mayBeOf(shown: string, node: string): boolean {
  return shown === node || (shown.endsWith(cutMark) && node.startsWith(shown.slice(0, -cutMark.length)));
}
