/**
 * Notices a server that does not listen at its registered address, as after a boot in which the address came late.
 * It restarts such a standby once, when that helps and `pgkeeper restart` would do so too. No command could ask for it.
 */
import type pg from 'pg';
import { commitsWaitFor } from '../../cluster/diagnosis/moves/readiness.js';
import { hostConditionsOf } from '../../cluster/diagnosis/subjects/hosts.js';
import { type ClusterPoll, masterHealthOf, pollCluster } from '../../cluster/polls/cluster-poll.js';
import { stepProblem } from '../../cluster/requests/restart/step-problem.js';
import { isInMaintenance, pauseOf } from '../../core/model/plan.js';
import type { NodeView } from '../../core/node-view.js';
import type { Situation } from '../../jobs/situation.js';
import type { Warnings } from '../../jobs/warnings.js';
import type { Logger } from '../../logging.js';
import { parseTarget, queryWithTimeout } from '../../postgres/client/connect.js';
import { KeptSession } from '../../postgres/client/kept-session.js';
import type { HostCondition } from '../../postgres/reports/host-notices.js';
import {
  addressesOf,
  asOthersSee,
  coversAny,
  listensEverywhere,
  portState,
} from '../../process/listening.js';
import { settingsOfServer } from '../../process/start-configuration.js';
import type { StartFault } from '../../settings/cluster/start-fault.js';
import { maskedMessageOf } from '../../text/error-text.js';

const timeoutMs = 3000;
const trialTimeoutMs = 10_000;

export interface ListenWatchOptions {
  readonly nodeName: string;
  readonly ownConninfo: string;
  readonly dataDirectory: string;
  readonly situation: () => Situation;
  readonly view: () => Pick<NodeView, 'server' | 'isPaused'>;
  readonly registeredConninfo: () => string | null;
  readonly whyNoRestart: () => string | null;
  readonly startFaults: (timeoutMs: number) => Promise<readonly StartFault[]>;
  readonly restartServer: () => Promise<void>;
  readonly logger: Pick<Logger, 'info'>;
  readonly warnings: Warnings;
}

export class ListenWatch {
  readonly #options: ListenWatchOptions;
  readonly #session = new KeptSession('pgkeeper listening');
  /** The start of the server and the address for which all is well. */
  #sound = '';
  #conditions: readonly HostCondition[] = [];
  #hasRestarted = false;

  constructor(options: ListenWatchOptions) {
    this.#options = options;
  }

  get conditions(): readonly HostCondition[] {
    return this.#conditions;
  }

  stop(): void {
    this.#session.end();
  }

  async run(): Promise<void> {
    const { view, registeredConninfo, ownConninfo, warnings } = this.#options;
    const [{ server }, registered] = [view(), registeredConninfo()];
    if (server === null || registered === null) this.#conditions = [];
    const key = `${server?.startedAt} ${registered}`;
    if (server === null || registered === null || key === this.#sound) return;
    try {
      const isDue = await this.#session.run(ownConninfo, timeoutMs, (client) =>
        this.#examine(client, registered),
      );
      if (this.#conditions.length === 0) [this.#sound, this.#hasRestarted] = [key, false];
      if (isDue) await this.#restart();
    } catch (error) {
      warnings.warn('listening', `could not check where the server listens: ${maskedMessageOf(error)}`);
    } finally {
      this.#session.end();
    }
  }

  /** Returns whether to restart the server now. */
  async #examine(client: pg.Client, registered: string): Promise<boolean> {
    const { dataDirectory, nodeName, ownConninfo: conninfo, warnings } = this.#options;
    const sql = `select current_setting('listen_addresses') as listed, current_setting('port')::int as port`;
    const [own] = (await queryWithTimeout(client, sql, [], timeoutMs)).rows;
    const { host, port } = parseTarget(registered);
    // Another port may be a forwarded one.
    const isPlain = port === own.port && !host.startsWith('/') && !listensEverywhere(own.listed);
    const found = isPlain ? await addressesOf(host) : [];
    // The name servers may come as late as the address.
    if (isPlain && found.length === 0) throw new Error(`the name ${host} cannot be looked up`);
    const addresses = asOthersSee(host, found);
    const states = await Promise.all(addresses.map((address) => portState(address, port)));
    const isFree = states.includes('free');
    // An address that this host lacks, and that its server does not name, may be that of a NAT.
    const isAbsent = states.includes('absent') && (await coversAny(own.listed, addresses));
    this.#conditions = states.includes('taken')
      ? []
      : isFree
        ? ['not-listening']
        : isAbsent
          ? ['no-address']
          : [];
    if (!this.#conditions.includes('not-listening') || this.#hasRestarted) return false;
    if (!(await coversAny(settingsOfServer(dataDirectory).get('listen_addresses') ?? '', addresses)))
      return false;
    const cluster = await pollCluster({ client, conninfo }, null, true, { name: nodeName });
    const obstacle = (cluster && restartObstacle(cluster, nodeName)) ?? (await this.#startObstacle());
    if (obstacle !== null)
      warnings.warn('listening', `not restarting the server for its address ${host} yet: ${obstacle}`);
    return cluster !== null && obstacle === null;
  }

  async #startObstacle(): Promise<string | null> {
    const { whyNoRestart, startFaults } = this.#options;
    return (
      whyNoRestart() ??
      (await startFaults(trialTimeoutMs)).find(({ kind }) => kind !== 'unverified')?.text ??
      null
    );
  }

  async #restart(): Promise<void> {
    const { situation, view, logger, restartServer } = this.#options;
    if (situation().state.name !== 'standby:connected' || situation().view.masterLeaves || view().isPaused)
      return;
    this.#hasRestarted = true;
    logger.info('restarting the local PostgreSQL server, so that it listens at its registered address');
    await restartServer();
  }
}

export function restartObstacle(cluster: ClusterPoll, node: string): string | null {
  const { registry } = cluster;
  if (registry.master === null || registry.master === node) return 'it is no standby';
  if (pauseOf(registry) !== null) return 'the cluster is paused';
  if (isInMaintenance(registry, node)) return 'it is in maintenance';
  const first = registry.nodes.find(
    ({ name }) =>
      !isInMaintenance(registry, name) && hostConditionsOf(cluster, name).includes('not-listening'),
  );
  if (first?.name !== node)
    return first === undefined ? 'the other nodes are not told yet' : `${first.name} goes first`;
  if (masterHealthOf(cluster)?.overflow !== null) return 'a transaction on the master could keep it closed';
  if (commitsWaitFor(cluster, node)) return 'commits would wait';
  return stepProblem(cluster, registry.master, { action: 'restart-standby', node });
}
