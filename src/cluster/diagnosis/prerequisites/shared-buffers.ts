/** Advises a size for shared_buffers, where it still has PostgreSQL's default on a host with much more memory. */
import { totalmem } from 'node:os';
import type { ServerFacts } from '../../polls/server-facts.js';
import { type Finding, findingOf } from '../finding.js';
import { graceAdvice } from './worker-grace.js';

const name = 'shared_buffers';
/** `check` lists the findings with this code as advice. */
const advice = { ...graceAdvice, topic: name };

const [megabyte, gigabyte] = [2 ** 20, 2 ** 30];
const defaultBytes = 128 * megabyte;
/** A host of 2 GB shows a little less. */
const leastMemoryBytes = 1.75 * gigabyte;

/** Without a limit of its cgroup, Node.js gives 0, undefined or a huge number. */
const usableMemory = (): number =>
  Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);

/** The server must run on this host, unless `memoryBytes` is given. */
export function sharedBuffersAdvice(
  facts: Pick<ServerFacts, 'name' | 'valuesInForce'>,
  memoryBytes: number = usableMemory(),
): readonly Finding[] {
  const { value, unit, pendingRestart } = facts.valuesInForce?.[name] ?? {};
  const bytes = Number(value) * Number.parseInt(unit ?? '', 10) * 1024;
  if (bytes !== defaultBytes || pendingRestart === true || memoryBytes < leastMemoryBytes) return [];
  const quarter = Math.round(memoryBytes / gigabyte) * 256;
  const size = quarter % 1024 === 0 ? `${quarter / 1024}GB` : `${quarter}MB`;
  const text = `${name} has the default of 128MB, on a host with ${Math.round(memoryBytes / gigabyte)} GB of memory`;
  const fix = [
    'a quarter of the memory is usual, if every node has as much and runs little else:',
    `pgkeeper set ${name}=${size}`,
    'pgkeeper restart --pending',
  ];
  return [findingOf(advice, facts.name, text, fix.join('\n'))];
}
