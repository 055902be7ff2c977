/** The dashboard's paths. All open pages share each read, and nothing is read while no page is open. */
import { lagRanges, type Overview } from '../../../http/dashboard/data.js';
import { pageRoute } from '../../../http/dashboard/page.js';
import { jsonAnswer, type Route, type Routes, textAnswer } from '../../../http/route.js';
import { sharedRead } from '../../../http/shared-read.js';
import type { NodeAddress } from '../any-node.js';
import type { ClusterSnapshot, Snapshot } from '../cluster-snapshot.js';
import type { RouteSources } from '../route-sources.js';
import { overviewOf } from './overview.js';
import { changesFrom, lagFrom } from './records.js';

const historyKeepMs = 2000;
const lagKeepMs = 30_000;

/** `servers`: those to read from, best first. */
export function dashboardRoutes(
  node: RouteSources,
  snapshot: ClusterSnapshot,
  servers: () => readonly NodeAddress[],
): Routes {
  const history = sharedRead(async () => jsonAnswer(await changesFrom(servers())), historyKeepMs);
  const lagByRange = new Map(
    Object.entries(lagRanges).map(([range, periodMs]) => [
      range,
      sharedRead(async () => jsonAnswer(await lagFrom(servers(), periodMs)), lagKeepMs),
    ]),
  );
  const lag: Route['answer'] = (query) =>
    lagByRange.get(query.get('range') ?? '')?.() ??
    textAnswer(400, `range must be one of: ${[...lagByRange.keys()].join(', ')}`);
  return new Map([
    ['/ui', pageRoute()],
    ['/ui/data', { isOpen: false, answer: snapshot.shaped((latest) => jsonAnswer(overview(node, latest))) }],
    ['/ui/history', { isOpen: false, answer: history }],
    ['/ui/lag', { isOpen: false, answer: lag }],
  ]);
}

function overview(node: RouteSources, latest: Snapshot): Overview {
  const source = { node: node.view().name, clusterName: node.settings().clusterName, version: node.version };
  if (latest.kind === 'polled') return { ...source, at: latest.at.getTime(), ...overviewOf(latest.cluster) };
  const text = `The cluster cannot be shown: ${latest.reason}.`;
  return { ...source, at: Date.now(), health: { level: 'problem', text }, cluster: null };
}
