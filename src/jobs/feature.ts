/** How a feature, such as backups, takes part in the worker: its jobs, the events that wake them, and what they report. */

import type { Note, ReasonRecord } from '../core/model/reasons.js';
import type { RoleRequest } from '../http/route.js';
import type { Logger } from '../logging.js';
import type { EndDate } from '../postgres/client/end-dates.js';
import type { FailedCheck, WorkerReport } from '../postgres/reports/worker-report.js';
import type { Disk } from '../process/disk/disk.js';
import type { LocalServer } from '../process/own-server.js';
import type { WorkerSources } from '../settings/cluster/validate.js';
import type { Settings } from '../settings/settings.js';
import type { Worker } from '../worker/worker.js';
import type { Job, Scheduler } from './scheduler.js';
import type { SharedSession } from './shared-session.js';
import type { Situation } from './situation.js';
import type { Warnings } from './warnings.js';

/** The usual period of a job. */
export const upkeepMs = 10_000;
/** The usual period of a job that can wait for a change. */
export const stillMs = 30_000;
/** The delay after a change of the cluster. It is long enough to stay out of the way of a failover. */
export const soonMs = 1000;

export const isCalmNode = ({ isCalm, view }: Situation): boolean => isCalm && view.nodes > 0;

/** What the worker gives every feature. `Name` has the names of that feature's jobs. */
export interface FeatureContext<Name extends string> {
  readonly scheduler: Scheduler<Name>;
  readonly worker: Worker;
  readonly server: LocalServer;
  readonly disk: Disk;
  readonly logger: Logger;
  readonly warnings: Warnings;
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  readonly sources: WorkerSources;
  /** The jobs of a standby share it. */
  readonly sessionOnMaster: SharedSession;
  readonly settings: () => Settings;
  readonly situation: () => Situation;
  readonly masterConninfo: () => string | null;
  /** Records an event. */
  readonly note: (note: Note) => void;
  /** Publishes the worker's report, and then renews the diagnosis. Call it when `report` has changed. */
  readonly onChange: () => void;
}

export type JobFault = Pick<FailedCheck, 'topic' | 'text' | 'fix'>;

export interface Feature<Name extends string = string> {
  readonly jobs: readonly Job<Name>[];
  /** Its part of the worker's report, from which findings are made. */
  readonly report: () => Partial<Omit<WorkerReport, 'failures' | 'endDates'>>;
  /** What its jobs find wrong on this host. `status`, `check` and the alerts show each as the finding `failed-check`. */
  readonly faults?: () => readonly JobFault[];
  /** Its certificates, of whose end the worker warns. */
  readonly endDates?: () => readonly EndDate[];
  readonly onSituation?: (before: Situation, now: Situation) => void;
  readonly onDecision?: (record: ReasonRecord) => void;
  readonly onNotification?: (payload: string) => void;
  readonly onRoleCheck?: (asked: Pick<RoleRequest, 'query' | 'address'>) => void;
  /** The server has reloaded its files. */
  readonly onReload?: () => void;
  /** The worker's settings have changed. */
  readonly onSettings?: () => void;
  /** The nodes or the settings have changed, and this node's turn to follow them comes after `inMs`. */
  readonly onUpkeep?: (inMs: number) => void;
}

export function reportOf(features: readonly Feature[], node: string): ReturnType<Feature['report']> {
  const report: ReturnType<Feature['report']> = Object.assign({}, ...features.map((one) => one.report()));
  const ofJobs = features
    .flatMap((one) => one.faults?.() ?? [])
    .map((fault) => ({ ...fault, node, isOfHost: true, isOfJob: true }));
  return { ...report, failedChecks: [...ofJobs, ...(report.failedChecks ?? [])] };
}

/** The node has another role, or the cluster another number of nodes. */
export const hasNewPlace = (before: Situation, now: Situation): boolean =>
  now.state.role !== before.state.role || now.view.nodes !== before.view.nodes;
