/** The top of the page: which cluster this is, and its health in one sentence. */
import type { Level } from '../data.js';
import { type Content, h, type View } from './dom.js';
import { ageText, clockText } from './format.js';
import { icon } from './parts.js';
import type { Session } from './session.js';
import { themeButton } from './theme.js';

export function header({ overview, silence, tokenRequest }: Session): View {
  const isLive = silence === null && tokenRequest === null;
  return h(
    'header',
    {},
    h('h1', {}, h('span.product', {}, 'pgkeeper'), ' ', overview?.clusterName ?? ''),
    overview !== null &&
      h('p.source', {}, `seen from ${overview.node} · ${isLive ? 'live' : 'as of'} `, clockText(overview.at)),
    themeButton(),
  );
}

export function healthOf({ overview, silence }: Session): { readonly level: Level; readonly text: string } {
  if (silence === null) return overview?.health ?? { level: 'warning', text: 'Reading the cluster…' };
  const node = overview?.node ?? 'This node';
  return { level: 'problem', text: `${node} has not answered since ${clockText(silence.since)}.` };
}

export function banner(session: Session): View {
  const { level, text } = healthOf(session);
  return h(
    `div.banner.${level}`,
    {},
    icon(level),
    // Only the sentence is announced. The details change every second.
    h('div', {}, h('p.health', { role: 'status' }, text), silenceDetails(session)),
  );
}

function silenceDetails(session: Session): Content {
  const { silence, overview, dashboards } = session;
  if (silence === null) return null;
  const others = [...dashboards].filter(([name]) => name !== overview?.node);
  return [
    h(
      'p.details',
      {},
      overview !== null && ['What you see below is ', ageText(Date.now() - silence.since), ' old. '],
      `The page keeps trying (${silence.reason}). The cluster itself may be fine.`,
    ),
    h(
      'p.others',
      {},
      others.length === 0 ? 'Run pgkeeper status on another node.' : 'Open the dashboard of ',
      others.map(([name, href]) => h('a', { key: name, href: session.linkTo(href) }, name)),
    ),
  ];
}
