/** Reads the changes of master and the stored lag samples for the dashboard. */
import { maskConninfo } from '../../../core/formats/conninfo.js';
import { type Change, type LagSample, type Listing, lagIntervals } from '../../../http/dashboard/data.js';
import { type MasterChange, readHistory, reasonText } from '../../../postgres/registry/history.js';
import { readLagHistory } from '../../../postgres/upkeep/lag-history.js';
import { type NodeAddress, readFromAny, readTimeoutMs } from '../any-node.js';

const maxChanges = 10;

export async function changesFrom(servers: readonly NodeAddress[]): Promise<Listing<Change>> {
  const options = { timeoutMs: readTimeoutMs, limit: maxChanges, steps: true };
  const read = await readFromAny(servers, ({ client }) => readHistory(client, options));
  if (read.kind === 'failed') return { items: [], note: `No history: ${read.reason}.` };
  if (read.value.kind === 'unavailable') return { items: [], note: `No history: ${read.value.message}.` };
  const { changes, hasOlder } = read.value;
  return {
    items: changes.map(changeOf).reverse(),
    note: hasOlder ? `These are the latest ${maxChanges}. pgkeeper history lists the others.` : null,
  };
}

function changeOf({ epoch, at, from, to, reason, downtimeMs, timeline, lsn, steps }: MasterChange): Change {
  return {
    epoch,
    at: Date.parse(at),
    from,
    to,
    reason: reason && reasonText(reason),
    downtimeMs,
    timeline,
    lsn,
    steps: steps.map(({ offsetMs, node, code, sentence }) => ({
      offsetMs,
      node,
      code,
      text: maskConninfo(sentence),
    })),
  };
}

export async function lagFrom(
  servers: readonly NodeAddress[],
  periodMs: number,
): Promise<Listing<LagSample>> {
  const options = { timeoutMs: readTimeoutMs, periodMs, points: lagIntervals };
  const read = await readFromAny(servers, ({ client }) => readLagHistory(client, options));
  if (read.kind === 'failed') return { items: [], note: `Live samples only: ${read.reason}.` };
  if (read.value.kind === 'unavailable')
    return { items: [], note: `Live samples only: ${read.value.message}.` };
  const items = read.value.series.flatMap(({ name, points }) =>
    points.flatMap(({ at, lagBytes }) =>
      lagBytes === null ? [] : { at: Date.parse(at), node: name, bytes: lagBytes },
    ),
  );
  return { items, note: null };
}
