/** Patroni's role checks: 200 = yes, 503 = no. They are answered from memory, at the time of the answer. */
import type { NodeView } from '../core/node-view.js';
import { parseSize } from '../text/setting-values.js';
import { isStreaming, patroniNode } from './patroni-node.js';
import {
  type Answer,
  type Caller,
  type NodeSource,
  patroniAnswer,
  type Route,
  type Routes,
  textAnswer,
} from './route.js';

/** `isReplica`: the node is a replica that also meets the parameters of the request. */
type Check = (view: NodeView, isReplica: boolean, query: URLSearchParams) => boolean;

const primary: Check = ({ isPrimary }) => isPrimary;
const replica: Check = (_, isReplica) => isReplica;
const sync: Check = (view, isReplica) => isReplica && view.sync !== null;
const quorum: Check = (view, isReplica) => isReplica && view.sync === 'quorum';
const orPrimary =
  (check: Check): Check =>
  (view, isReplica, query) =>
    view.isPrimary || check(view, isReplica, query);
/** Nodes have no tags, and Patroni answers 503 for a tag that is missing. It ignores an empty value. */
const tagged =
  (check: Check): Check =>
  (view, isReplica, query) =>
    check(view, isReplica, query) &&
    ![...query].some(([key, value]) => key.startsWith('tag_') && value !== '');

const checks: readonly (readonly [paths: string, check: Check])[] = [
  ['/ /primary /master /leader /read-write', primary],
  ['/standby-leader /standby_leader', () => false],
  ['/replica', tagged(replica)],
  ['/read-only', tagged(orPrimary(replica))],
  ['/sync /synchronous', tagged(sync)],
  ['/quorum', tagged(quorum)],
  ['/async /asynchronous', tagged((view, isReplica) => isReplica && view.sync === null)],
  ['/read-only-sync /read-only-synchronous', tagged(orPrimary(sync))],
  ['/read-only-quorum', tagged(orPrimary(quorum))],
  ['/health', tagged(({ server }) => server !== null)],
];

/** Patroni's default for /readiness. */
const readyLagBytes = 1024 * 1024;

export function roleChecks(node: NodeSource): Routes {
  const route = (check: Check, defaults: Readonly<Record<string, string>> = {}): Route => ({
    isOpen: true,
    answer: (query, isAuthorized, address, caller) => {
      // A connection that was reset before it was read has no address.
      if (address !== undefined)
        node.onRoleCheck?.({ check: check === primary ? 'primary' : 'other', query, address });
      for (const [key, value] of Object.entries(defaults)) if (!query.has(key)) query.set(key, value);
      return judge(node, check, query, isAuthorized, caller);
    },
  });
  const liveness = () => (node.isLive() ? textAnswer(200, 'live') : textAnswer(503, 'stopping'));
  return new Map([
    ...checks.flatMap(([paths, check]) => paths.split(' ').map((path) => [path, route(check)] as const)),
    ['/readiness', route(orPrimary(replica), { lag: String(readyLagBytes), replication_state: 'streaming' })],
    ['/liveness', { isOpen: true, answer: liveness }],
    ['/cut-off', cutOffRoute(node)],
    ['/stepped-down', steppedDownRoute(node)],
  ]);
}

function cutOffRoute(node: NodeSource): Route {
  const isCutOff = (view: NodeView): boolean => view.isCutOff === true;
  const answerFor = (view: NodeView): Answer =>
    isCutOff(view) ? textAnswer(200, 'yes') : textAnswer(503, 'no');
  return {
    isOpen: true,
    answer: (query, _, __, caller) => answerAtChange(node, query, caller, isCutOff, answerFor),
  };
}

/** The header tells this "no" from a 503 of any other program at this address. */
function steppedDownRoute(node: NodeSource): Route {
  const no = textAnswer(503, 'no');
  const stays = { ...no, headers: { ...no.headers, 'pgkeeper-stays': 'yes' } };
  const answerFor = ({ hasSteppedDown, isPrimary, hasPermit, isLeftAlone }: NodeView): Answer => {
    if (hasSteppedDown !== false) return textAnswer(200, 'yes');
    // A proxy remembers the header, and nothing protects the commits of such a master once its worker is gone.
    return isPrimary && hasPermit !== true && isLeftAlone !== true ? no : stays;
  };
  return {
    isOpen: true,
    answer: (query, _, address, caller) => {
      if (address !== undefined) node.onRoleCheck?.({ check: 'stepped-down', query, address });
      return answerAtChange(node, query, caller, (view) => answerFor(view) === stays, answerFor);
    },
  };
}

/**
 * With `wait=MS`, the answer comes once `fact` differs from what the caller has seen, or after that time.
 * The caller says what it has seen with `seen=0` or `seen=1`, or with HAProxy's header.
 */
function answerAtChange(
  node: NodeSource,
  query: URLSearchParams,
  caller: Caller | undefined,
  fact: (view: NodeView) => boolean,
  answerFor: (view: NodeView) => Answer,
): Answer | Promise<Answer> {
  const answer = (): Answer => answerFor(node.view());
  const text = query.get('seen');
  const seen = text === '0' || text === '1' ? text === '1' : caller?.isSeenUp;
  if (seen === undefined) return answer();
  const released = node.heldChecks?.hold(Number(query.get('wait')), (view) => fact(view) !== seen);
  if (!released) return answer();
  caller?.keepOpen(released);
  return released.then(answer);
}

function judge(
  node: NodeSource,
  check: Check,
  query: URLSearchParams,
  isAuthorized: boolean,
  caller: Caller | undefined,
): Answer | Promise<Answer> {
  const lag = query.get('lag');
  const maxLagBytes = lag === null ? null : parseSize(lag);
  if (lag !== null && maxLagBytes === null)
    return textAnswer(400, 'lag must be a number of bytes, or a size such as 16kB, 100MB or 1GB');
  const isYes = (view: NodeView): boolean =>
    check(view, view.isReplica && meets(view, query, maxLagBytes), query);
  return answerAtChange(node, query, caller, isYes, (view) => {
    const status = isYes(view) ? 200 : 503;
    if (isAuthorized) return patroniAnswer(patroniNode(view, node.clusterName(), node.version), status);
    return textAnswer(status, status === 200 ? 'yes' : 'no');
  });
}

function meets(view: NodeView, query: URLSearchParams, maxLagBytes: number | null): boolean {
  const state = query.get('replication_state');
  if (state && !(state === 'streaming' && isStreaming(view))) return false;
  if (maxLagBytes === null) return true;
  if (view.lagBytes === null || view.server === null) return false;
  const unreplayed = query.get('mode') === 'write' ? Number(view.server.received - view.server.replayed) : 0;
  return view.lagBytes - unreplayed <= maxLagBytes;
}
