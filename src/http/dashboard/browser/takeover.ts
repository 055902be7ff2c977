/** Who would take over and why, as `pgkeeper explain` reports it. */
import type { Takeover } from '../data.js';
import { h, type View } from './dom.js';
import { durationText } from './format.js';
import { icon, panel } from './parts.js';

export function takeover({
  isMasterAlive,
  next,
  why,
  places,
  blockedBy,
  doubt,
  wayOut,
  outage,
}: Takeover): View {
  return panel(
    'takeover',
    isMasterAlive ? 'If the master failed now' : 'Who takes over',
    null,
    doubt !== null && isMasterAlive
      ? h('p.verdict', {}, icon('warning'), 'A failover may fail')
      : next === null
        ? h('p.verdict', {}, icon('problem'), `No node ${isMasterAlive ? 'would' : 'can'} be promoted`)
        : blockedBy.length > 0
          ? h('p.verdict', {}, icon('problem'), `${next} would be promoted, and refuse the clients`)
          : h('p.verdict', {}, `${next} ${isMasterAlive ? 'would be' : 'is next to be'} promoted`),
    next !== null &&
      h('p.why', {}, doubt !== null && isMasterAlive ? `${next} ranks first, but ${doubt}.` : `Why: ${why}.`),
    places.length === 0
      ? h('p.why', {}, 'The cluster has no standby.')
      : blockedBy.map((text) => h('p.why', {}, `Blocked: ${text}.`)),
    wayOut.map((text) => h('p.remedy', {}, h('b', {}, 'Fix: '), text)),
    next !== null &&
      doubt === null &&
      blockedBy.length === 0 &&
      isMasterAlive &&
      outage !== null &&
      h(
        'p.note',
        {},
        outage.silenceMs === null
          ? `Writes resume within ${durationText(outage.crashMs)} after a crash. If the master's host is lost, you must run pgkeeper failover.`
          : `Writes resume within ${durationText(outage.crashMs)} after a crash, and ${durationText(outage.silenceMs)} after a host goes silent.`,
      ),
    places.length > 0 &&
      h(
        'details.ranking',
        { open: true },
        h('summary', {}, 'Ranking'),
        h(
          'ol',
          {},
          places.map(({ name, place, reason }) =>
            h(
              'li',
              { key: name },
              h('span.rank', {}, String(place ?? '–')),
              h('span', {}, h('b', {}, name), ' ', h('span.note', {}, reason)),
            ),
          ),
        ),
      ),
  );
}
