/** `GET /metrics`, and `GET /metrics?format=patroni`. */
import type { ServerFigures } from '../../core/model/server-figures.js';
import { type Answer, type NodeSource, type Route, textAnswer } from '../route.js';
import { sharedRead } from '../shared-read.js';
import type { DecisionTally } from './decision-tally.js';
import { addLoginMetrics, type LoginFigures } from './login-metrics.js';
import { addHostMetrics, addNodeMetrics } from './node-metrics.js';
import { addPatroniMetrics } from './patroni-metrics.js';
import { Scrape } from './scrape.js';
import { WorkerMetrics } from './worker-metrics.js';

/** A scrape waits this long for SQL, and then answers with what the worker has in memory. */
const figuresWaitMs = 500;
const figuresKeepMs = 1000;

export function metricsRoute(
  source: NodeSource,
  tally: DecisionTally,
  readFigures: () => Promise<ServerFigures>,
  hostConditions: () => readonly string[] = () => [],
  logins: () => LoginFigures = () => ({ logins: [], endDates: [] }),
): Route {
  const worker = new WorkerMetrics(tally, source.version);
  const latestFigures = sharedRead(readFigures, figuresKeepMs);
  const answer = async (query: URLSearchParams): Promise<Answer> => {
    const format = query.get('format') ?? 'pgkeeper';
    if (format !== 'pgkeeper' && format !== 'patroni')
      return textAnswer(400, 'unknown format; use format=patroni, or leave it out');
    const figures = source.view().server === null ? null : await inTime(latestFigures());
    // The role may have changed during that wait.
    const view = source.view();
    const cluster = source.clusterName();
    const scrape = new Scrape(
      format,
      format === 'patroni'
        ? { scope: cluster, name: view.name }
        : { cluster_name: cluster, node_name: view.name },
    );
    if (format === 'patroni') addPatroniMetrics(scrape, view, figures);
    else {
      addNodeMetrics(scrape, view, figures);
      scrape.gauge(
        'server_query_ok',
        'Whether the local server answered the query of this scrape.',
        figures !== null,
      );
      addHostMetrics(scrape, hostConditions());
      addLoginMetrics(scrape, logins());
      worker.addTo(scrape);
    }
    return scrape.answer();
  };
  return { isOpen: false, answer };
}

/** Null if the read fails or is late. */
function inTime<T>(read: Promise<T>): Promise<T | null> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, figuresWaitMs, null);
    void read.then(resolve, () => resolve(null)).finally(() => clearTimeout(timer));
  });
}
