/** What the routes of the HTTP listener read from the worker. */

import type { Voter } from '../../core/model/types.js';
import type { BackupStatus } from '../../http/metrics/backup-metrics.js';
import type { DecisionTally } from '../../http/metrics/decision-tally.js';
import type { FindingFigures } from '../../http/metrics/diagnosis-metrics.js';
import type { LoginFigures } from '../../http/metrics/login-metrics.js';
import type { NodeSource } from '../../http/route.js';
import type { HostCondition } from '../../postgres/reports/host-notices.js';
import type { Settings } from '../../settings/settings.js';
import type { NodeAddress } from './any-node.js';

export interface RouteSources extends NodeSource {
  readonly settings: () => Settings;
  readonly tally: DecisionTally;
  readonly hostConditions: () => readonly HostCondition[];
  readonly backup: () => Promise<BackupStatus | null>;
  readonly logins: () => LoginFigures;
  readonly registered: () => readonly Voter[];
  readonly poolTakesClients: () => Promise<boolean>;
  readonly findings: () => FindingFigures;
  /** The other registered nodes, those that answer first. */
  readonly otherNodes: () => readonly NodeAddress[];
}
