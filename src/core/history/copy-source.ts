/** Chooses the master to copy from, for a node whose data are half rewound or half copied and show no registry. */

/** What another node shows of the cluster state. */
export interface NodeAnswer {
  readonly name: string;
  readonly epoch: number;
  /** It is writable, and its cluster state names it as the master. */
  readonly isMaster: boolean;
}

/**
 * Returns the master, or why there is none. The master must have the newest epoch on a majority of the nodes,
 * counting this one. Otherwise a deposed master that does not know it yet could be copied.
 *
 * `minEpoch` is this node's part in that majority: its ballot, or the epoch of the interrupted rejoin's source. Its
 * WAL may have been counted for a master of that epoch, so an older history must not replace it.
 */
export function chooseCopySource<Answer extends NodeAnswer>(
  nodeCount: number,
  answers: readonly Answer[],
  minEpoch: number,
): Answer | string {
  if (nodeCount === 0) return 'this node has no stored list of the cluster nodes';
  const needed = Math.max(1, Math.floor(nodeCount / 2));
  if (answers.length < needed)
    return `only ${answers.length} of the other nodes answer, ${needed} are needed`;
  const newest = Math.max(...answers.map(({ epoch }) => epoch));
  const master = answers.find(({ isMaster, epoch }) => isMaster && epoch === newest);
  if (master === undefined)
    return `none of ${answers.map(({ name }) => name).join(', ')} is the master of epoch ${newest}`;
  if (newest < minEpoch)
    return `${master.name} is the master of epoch ${newest}, and this node has already followed a master of epoch ${minEpoch}`;
  return master;
}
