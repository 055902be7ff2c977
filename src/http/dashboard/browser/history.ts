/** The changes of master, newest first. Each opens to a timeline of its steps. */
import type { Change, Listing, Step } from '../data.js';
import { h, type View } from './dom.js';
import { ageText, dateText, durationText } from './format.js';
import { note, panel } from './parts.js';

export function history(listing: Listing<Change> | null, now: number): View {
  const changes = listing?.items ?? [];
  const empty = listing === null ? 'Reading the history…' : 'No change of master is recorded.';
  return panel(
    'history',
    'Changes of master',
    null,
    note(listing?.note ?? (changes.length === 0 ? empty : null)),
    changes.map((one) => change(one, now)),
  );
}

function change(one: Change, now: number): View {
  const { epoch, at, from, to, reason, downtimeMs, timeline, lsn, steps } = one;
  return h(
    'details.change',
    { key: epoch },
    h(
      'summary',
      {},
      h('b', {}, `${from ?? 'unknown'} → ${to}`),
      reason !== null && [' ', h('span.tag', {}, reason)],
      downtimeMs !== null && [' ', h('span.gap', {}, `${durationText(downtimeMs)} without a master`)],
      h('span.note', {}, h('time', {}, dateText(at)), ' · ', `${ageText(now - at)} ago`, ` · epoch ${epoch}`),
    ),
    steps.length === 0 ? note('No steps are recorded for this change.') : stepList(steps),
    timeline !== null && lsn !== null && note(`Promoted to timeline ${timeline} at ${lsn}.`),
  );
}

/** The bar of a step spans the time since the step before it, so the longest wait stands out. */
function stepList(steps: readonly Step[]): View {
  const totalMs = Math.max(1, ...steps.map(({ offsetMs }) => offsetMs ?? 0));
  const percent = (ms: number) => `${((100 * Math.max(0, ms)) / totalMs).toFixed(1)}%`;
  const bar = (from: number, to: number) =>
    h('i', { style: `left:${percent(from)};width:${percent(to - from)}` });
  return h(
    'ol.steps',
    {},
    steps.map(({ offsetMs, node, code, text }, index) => [
      node !== steps[index - 1]?.node && h('li.actor', {}, `On ${node}`),
      h(
        'li.step',
        { title: code },
        h(
          'span.offset',
          {},
          offsetMs === null ? '–' : `+${offsetMs < 10_000 ? `${offsetMs} ms` : durationText(offsetMs)}`,
        ),
        h('span.track', {}, offsetMs !== null && bar(steps[index - 1]?.offsetMs ?? 0, offsetMs)),
        h('span.what', {}, text),
      ),
    ]),
  );
}
