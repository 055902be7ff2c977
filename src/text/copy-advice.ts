/** The way out for a node whose old data are gone, and whose copy fails. */
import { shellWord } from './shell-word.js';

/** Without that node's vote, three nodes have no majority for a switchover. */
export function emptyNodeFix(node: string): string {
  return `correct what the error names, and its worker repeats the copy. To leave a damaged master, run pgkeeper switchover; if that lacks a vote, first run pgkeeper del-node ${shellWord(node)}, and afterwards stop its worker and repeat its pgkeeper join`;
}
