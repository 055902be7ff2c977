/** Groups findings by their cause, so that `pgkeeper check` prints and counts each cause once. Pure. */
import type { Finding } from '../cluster/diagnosis/finding.js';
import { noMaster } from '../cluster/diagnosis/subjects/outage.js';

/** A finding with every node that it applies to. `nodes` is empty if it is about the whole cluster. */
export interface MergedFinding extends Finding {
  readonly nodes: readonly string[];
}

/** The first finding has the fix for all. */
export type Cause = readonly [MergedFinding, ...MergedFinding[]];

/** The codes of the findings with which clients cannot write now. */
const outages: readonly string[] = [noMaster.code, 'second-writable', 'commits-wait', 'gate-closed'];

/** Merges findings that differ only in their node. An outage comes first, and the rest about the whole cluster last. */
export function mergeFindings(findings: readonly Finding[]): readonly MergedFinding[] {
  const groups = new Map<string, MergedFinding>();
  for (const finding of findings) {
    const { node, text, fix } = finding;
    const key = JSON.stringify([node === null, text, fix]);
    const nodes = new Set([...(groups.get(key)?.nodes ?? []), ...(node === null ? [] : [node])]);
    groups.set(key, { ...finding, nodes: [...nodes] });
  }
  const order = ({ code, node }: Finding): number => (outages.includes(code) ? 0 : node === null ? 2 : 1);
  return [...groups.values()].sort((a, b) => order(a) - order(b));
}

/** Findings with the same fix have one cause. Without a master, no standby can stream. */
export function byCause(findings: readonly Finding[]): readonly Cause[] {
  const causes: [MergedFinding, ...MergedFinding[]][] = [];
  for (const found of mergeFindings(findings)) {
    const cause = causes.find(
      ([{ fix, code }]) =>
        (fix !== null && fix === found.fix) || (code === noMaster.code && found.code === 'streaming'),
    );
    if (cause === undefined) causes.push([found]);
    else cause.push(found);
  }
  return causes;
}
