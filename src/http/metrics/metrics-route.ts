/** `GET /metrics`, and `GET /metrics?format=patroni`. */

import type { ServerFigures } from '../../core/model/server-figures.js';
import { type Answer, type NodeSource, type Route, textAnswer } from '../route.js';
import { sharedRead } from '../shared-read.js';
import { addArchiveMetrics, addBackupMetrics, type BackupStatus, unknownBackup } from './backup-metrics.js';
import type { DecisionTally } from './decision-tally.js';
import { addDiagnosisMetrics, type FindingFigures, figuresOfRemoved } from './diagnosis-metrics.js';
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
  readBackup: () => Promise<BackupStatus | null> = async () => null,
  findings: () => FindingFigures = () => ({ isCurrent: false, canFailOver: null, findings: [] }),
): Route {
  const worker = new WorkerMetrics(tally);
  const latestFigures = sharedRead(readFigures, figuresKeepMs);
  const latestBackup = sharedRead(readBackup, figuresKeepMs);
  const answer = async (query: URLSearchParams): Promise<Answer> => {
    const format = query.get('format') ?? 'pgkeeper';
    if (format !== 'pgkeeper' && format !== 'patroni')
      return textAnswer(400, 'unknown format; use format=patroni, or leave it out');
    const [figures, backup] = await Promise.all([
      source.view().server === null ? null : inTime(latestFigures(), null),
      inTime(latestBackup(), unknownBackup),
    ]);
    // The role may have changed during that wait.
    const view = source.view();
    const cluster = source.clusterName();
    const asPatroni = (): Promise<Answer> => {
      const scrape = new Scrape('patroni', { scope: cluster, name: view.name });
      addPatroniMetrics(scrape, view, figures);
      return scrape.answer();
    };
    if (format === 'patroni') return asPatroni();
    const scrape = new Scrape(format, { cluster_name: cluster, node_name: view.name });
    scrape.gauge('build_info', 'The version of pgkeeper.', [[{ version: source.version }, 1]]);
    const removal = source.removal?.();
    // No rule can then raise an alert for this server, or take its view for the cluster's.
    if (removal === 'wanted') return scrape.answer();
    addNodeMetrics(scrape, view, figures);
    scrape.gauge(
      'server_query_ok',
      'Whether the local server answered the query of this scrape.',
      figures !== null,
    );
    if (figures !== null) addArchiveMetrics(scrape, figures.archive);
    if (backup !== null) addBackupMetrics(scrape, backup);
    addHostMetrics(scrape, hostConditions());
    addLoginMetrics(scrape, logins());
    addDiagnosisMetrics(scrape, removal === 'unwanted' ? figuresOfRemoved(view.name) : findings());
    worker.addTo(scrape);
    const own = await scrape.answer();
    return source.hasPatroniMetrics?.() ? { ...own, body: `${own.body}\n${(await asPatroni()).body}` } : own;
  };
  return { isOpen: false, answer };
}

/** Gives `fallback` if the read fails or is late. */
function inTime<T>(read: Promise<T>, fallback: T): Promise<T> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, figuresWaitMs, fallback);
    void read.then(resolve, () => resolve(fallback)).finally(() => clearTimeout(timer));
  });
}
