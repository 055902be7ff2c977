/** The lag of each standby over time, with a mark at each change of master. */
import { type LagRange, lagRanges } from '../data.js';
import { h, type View } from './dom.js';
import { bytesText, clockText, dateText } from './format.js';
import { type Series, seriesOf } from './lag-series.js';
import { note, panel } from './parts.js';
import type { Session } from './session.js';

const height = 230;
const margin = { left: 54, right: 6, top: 18, bottom: 22 };
/** The axis never ends below this, so that a lag of a few bytes does not look like a peak. */
const minTopBytes = 64 * 1024;
const shortestAxisMs = 60_000;
const dashes = ['none', '7 4', '2 4', '10 4 2 4'];
const colours = 5;

export function lagChart(session: Session, now: number): View {
  const series = seriesOf(
    session.storedLag?.items ?? [],
    session.liveLag,
    now - lagRanges[session.range],
    now,
  );
  // The axis begins with the first sample, so that a short record is not squeezed against its end.
  const from = Math.min(now - shortestAxisMs, ...series.map(({ runs }) => runs[0]?.[0]?.at ?? now));
  const members = session.overview?.cluster?.members ?? [];
  // A node keeps its line style when another one becomes master.
  const names = [...new Set([...members.map(({ name }) => name), ...series.map(({ node }) => node)])];
  const stroke = (node: string, d: string) => {
    const index = names.indexOf(node);
    const dash = dashes[index % dashes.length] ?? null;
    return h(`path.line.colour-${index % colours}`, { key: node, d, 'stroke-dasharray': dash });
  };
  const legend = series.map(({ node, peak }) => {
    const member = members.find(({ name, role }) => name === node && role === 'standby');
    return h(
      'li',
      { key: node },
      h('svg', { width: 28, height: 10, 'aria-hidden': 'true' }, stroke(node, 'M1 5h26')),
      h('b', {}, node),
      h(
        'span.note',
        {},
        member !== undefined && `now ${bytesText(member.lagBytes)} · `,
        `peak ${bytesText(peak)}`,
      ),
    );
  });
  return panel(
    'lag',
    'Replay lag',
    rangeButtons(session),
    series.length === 0
      ? h('p.empty', {}, 'No standby was measured in this period.')
      : [plot(session, series, stroke, from, now), h('ul.legend', {}, legend)],
    note(session.storedLag?.note ?? null),
  );
}

function rangeButtons(session: Session): View {
  const buttons = (Object.keys(lagRanges) as LagRange[]).map((range) =>
    h(
      'button',
      {
        type: 'button',
        'aria-pressed': String(range === session.range),
        click: () => session.useRange(range),
      },
      range,
    ),
  );
  return h('div.ranges', { role: 'group', 'aria-label': 'Period' }, buttons);
}

function plot(
  session: Session,
  series: readonly Series[],
  stroke: (node: string, d: string) => View,
  from: number,
  to: number,
): View {
  // The chart is drawn in pixels, so that its text keeps its size on a phone.
  const width = document.querySelector('#lag .panel-head')?.clientWidth || 500;
  const right = width - margin.right;
  const bottom = height - margin.bottom;
  const top = 2 ** Math.ceil(Math.log2(Math.max(minTopBytes, ...series.map(({ peak }) => peak))));
  const x = (at: number) => (margin.left + ((at - from) / (to - from)) * (right - margin.left)).toFixed(1);
  const y = (bytes: number) => (bottom - (bytes / top) * (bottom - margin.top)).toFixed(1);
  const timeText = (at: number) => (to - from > lagRanges['1 h'] ? dateText(at).slice(5, 16) : clockText(at));
  const changes = (session.history?.items ?? []).filter(({ at }) => at >= from && at <= to);
  return h(
    'svg.plot',
    {
      viewBox: `0 0 ${width} ${height}`,
      role: 'img',
      'aria-label': 'Lag over time. The list below has the figures.',
    },
    [0, top / 2, top].map((bytes) => [
      h('path.grid', { d: `M${margin.left} ${y(bytes)}H${right}` }),
      h('text', { x: margin.left - 6, y: y(bytes), dy: 4, 'text-anchor': 'end' }, bytesText(bytes)),
    ]),
    ['start', 'middle', 'end'].map((anchor, index) => {
      const at = from + (index * (to - from)) / 2;
      return h('text', { x: x(at), y: height - 4, 'text-anchor': anchor }, timeText(at));
    }),
    changes.map(({ at, to: master }, index) => [
      h(
        'path.event',
        { d: `M${x(at)} ${margin.top - 4}V${bottom}` },
        h('title', {}, `${master} became master`),
      ),
      index === 0 &&
        h('text', { x: x(at), y: 10, 'text-anchor': at > (from + to) / 2 ? 'end' : 'start' }, 'new master'),
    ]),
    series.map(({ node, runs }) =>
      // The final h0 makes a dot of a run with one sample.
      stroke(
        node,
        runs.map((run) => `M${run.map(({ at, bytes }) => `${x(at)} ${y(bytes)}`).join('L')}h0`).join(''),
      ),
    ),
  );
}
