/**
 * Keeps the files of this host's managed proxies current. It watches what they depend on, and runs `update-proxies` after
 * a change. That is a process of its own, because it polls the cluster and starts programs, which must not delay the lease.
 */

import { readFile, realpath, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type pg from 'pg';
import { readFailureOf } from '../../cluster/polls/read-failure.js';
import { keywordOf } from '../../core/formats/conninfo.js';
import type { JobFault } from '../../jobs/feature.js';
import type { Next, WithSession } from '../../jobs/scheduler.js';
import type { SharedSession } from '../../jobs/shared-session.js';
import type { Situation } from '../../jobs/situation.js';
import type { Logger } from '../../logging.js';
import { datesOf, type EndDate, parseCertificates } from '../../postgres/client/end-dates.js';
import { queryRows } from '../../postgres/registry/cluster-settings.js';
import { findMaster } from '../../process/known-nodes.js';
import type { LocalServer } from '../../process/own-server.js';
import { describeFailure, runProgram } from '../../process/run-command.js';
import { haproxyService, installedProxyFolder } from '../../process/systemd/proxy-units.js';
import { readPoolAuthority } from '../../settings/cluster/server-tls.js';
import type { Settings } from '../../settings/settings.js';
import { runtimePath } from '../../terminal/runtime-path.js';
import type { Worker } from '../../worker/worker.js';
import {
  hasPoolIn,
  managerIn,
  requestVariable,
  savedFileName,
  type UpdateRequest,
  type UpdateResult,
  workerFiles,
} from '../files/managed.js';

export const proxyUpdatesEveryMs = 10_000;
/** Finds what only another node knows, such as the port of its listener. */
const refreshMs = 600_000;
const firstRetryMs = 15_000;
/** Longer than any change of master. */
const maxPostponements = 12;
const timeoutMs = 120_000;
const connectMs = 3000;

/** Changes whenever the master has something new for the proxies. */
const inputsSql = `select md5(concat_ws(' ',
  (select string_agg(concat(name, conninfo), ' ' order by name) from pgkeeper.node_info),
  (select string_agg(concat(name, conninfo), ' ' order by name) from pgkeeper.replica_info),
  (select string_agg(r::text, ' ') from pg_hba_file_rules r),
  (select string_agg(concat(roleid, '>', member), ' ' order by roleid, member) from pg_auth_members),
  (select string_agg(concat(current_setting(name, true), ';'), '') from unnest($1::text[]) name))) as inputs`;
const inputSettings = [
  ...['max_connections', 'superuser_reserved_connections', 'reserved_connections', 'ssl'],
  ...['node_name', 'pgbouncer', 'http_listen', 'http_cert_file', 'keepalive_time', 'keepalive_count'].map(
    (name) => `pg_keeper.${name}`,
  ),
];

export interface ProxyUpdatesOptions {
  readonly nodeName: string;
  readonly worker: Pick<Worker, 'isDrill'>;
  readonly ownConninfo: string;
  readonly server: Pick<LocalServer, 'nodes'>;
  readonly settings: () => Pick<Settings, 'dataDirectory'>;
  readonly situation: () => Situation;
  readonly sessionOnMaster: SharedSession;
  readonly masterConninfo: () => string | null;
  readonly logger: Pick<Logger, 'info' | 'warn' | 'debug'>;
  readonly onChange: () => void;
  /** HAProxy may have been reloaded. */
  readonly onReload: () => void;
  readonly onNewCertificate: () => void;
}

export class ProxyUpdates {
  /** Root has handed this host's proxies to this worker. */
  isManaging = false;
  faults: readonly JobFault[] = [];
  /** Of the pool's certificate. That is a copy, which a renewal of the original leaves as it is. */
  endDates: readonly EndDate[] = [];
  /** The conninfo of the last master that was found. */
  #master = '';
  readonly #options: ProxyUpdatesOptions;
  /** What the last update has seen, and until when it counts. */
  #last = { inputs: '', until: 0 };
  #failures = 0;
  #postponements = 0;

  constructor(options: ProxyUpdatesOptions) {
    this.#options = options;
  }

  async run(withSession: WithSession): Promise<Next> {
    const { server, situation, logger, onChange } = this.#options;
    const { folder, saved } = await this.#installation();
    if (this.isManaging !== (saved !== null)) {
      [this.isManaging, this.faults] = [saved !== null, []];
      this.#last = { inputs: '', until: 0 };
      onChange();
    }
    await this.#readEndDates(folder, saved !== null && hasPoolIn(saved));
    const { view, state } = situation();
    if (saved === null || view.masterLeaves || state.name === 'standby:electing') return 'idle';
    const ofCluster = await this.#readInputs(withSession).catch((error: unknown) => {
      // Other findings report a master that does not answer.
      if (['denied', 'broken'].includes(readFailureOf(error).cause)) throw error;
    });
    if (ofCluster === undefined) return 'idle';
    // The pool must trust a new CA before a server has a certificate from it.
    const caFiles = server.nodes().flatMap(({ conninfo }) => keywordOf(conninfo, 'sslrootcert') ?? []);
    const caStamps = await fileStamps(caFiles);
    const inputs = async (): Promise<string> =>
      `${ofCluster} ${saved} ${caStamps} ${await fileStamps(Object.values(workerFiles))}`;
    const hasChanged = (await inputs()) !== this.#last.inputs;
    if (!hasChanged && performance.now() < this.#last.until) return 'idle';
    const result = await this.#update();
    this.#postponements = result.state === 'postponed' && hasChanged ? this.#postponements + 1 : 0;
    if (result.state === 'postponed') {
      if (this.#postponements === maxPostponements) this.#take(result);
      logger.debug(`the update of the proxies is postponed: ${result.why}`);
      return 'idle';
    }
    this.#failures = result.state === 'failed' ? this.#failures + 1 : 0;
    // Each failed attempt may reload HAProxy twice.
    const pauseMs =
      this.#failures === 0 ? refreshMs : Math.min(refreshMs, firstRetryMs * 2 ** (this.#failures - 1));
    this.#last = { inputs: await inputs(), until: performance.now() + pauseMs };
    this.#take(result);
    return 'idle';
  }

  #take(result: UpdateResult): void {
    const { logger, onChange, onReload } = this.#options;
    if (result.state === 'current') {
      if (result.changes.length > 0) logger.info(`updated the files of ${result.changes.join(' and ')}`);
      this.faults = [];
    } else {
      const text = `the worker could not update its host's proxies, which keep their old files: ${result.why}`;
      const fix = 'correct that cause, or as root on that host run: pgkeeper proxy-config --install';
      logger.warn(`${text}; ${fix}`);
      this.faults = [{ topic: 'proxy update', text, fix }];
    }
    if (result.state === 'current' ? result.changes.includes('HAProxy') : result.state === 'failed')
      onReload();
    onChange();
  }

  async #readEndDates(folder: string, hasPool: boolean): Promise<void> {
    const path = join(folder, 'pool.crt');
    const pem = hasPool ? await readText(path) : '';
    const dates = datesOf('pool-certificate', path, parseCertificates(pem));
    if (isDeepStrictEqual(dates, this.endDates)) return;
    this.endDates = dates;
    this.#options.onNewCertificate();
  }

  /** `saved` is the text of root's options. It is null unless they hand the proxies to this worker. */
  async #installation(): Promise<{ readonly folder: string; readonly saved: string | null }> {
    const { worker, settings } = this.#options;
    const { dataDirectory } = settings();
    if (dataDirectory === null || worker.isDrill()) return { folder: '', saved: null };
    const dropIn = await readText(haproxyService.dropIn);
    const folder = installedProxyFolder(() => dropIn);
    const text = await readText(join(folder, savedFileName));
    const manager = managerIn(text);
    if (manager === null) return { folder, saved: null };
    const [named, own] = await Promise.all(
      [manager, dataDirectory].map((path) => realpath(path).catch(() => path)),
    );
    return { folder, saved: named === own ? text : null };
  }

  /** The pool also serves clients while this node's own server is down, and the worker then knows no master. */
  async #readInputs(withSession: WithSession): Promise<string | undefined> {
    const { nodeName, ownConninfo, server, situation, sessionOnMaster, masterConninfo } = this.#options;
    const read = async (client: pg.Client): Promise<string> =>
      `${(await queryRows<{ inputs: string }>(client, inputsSql, [inputSettings]))[0]?.inputs} ${await readPoolAuthority(client)}`;
    const { isMaster, isServing } = situation();
    const known = isServing ? masterConninfo() : null;
    const master = isMaster ? ownConninfo : (known ?? (await findMaster(server.nodes(), nodeName)).conninfo);
    this.#master = master;
    return isMaster
      ? withSession(read)
      : sessionOnMaster.use((session) => session.run(master, connectMs, read));
  }

  async #update(): Promise<UpdateResult> {
    const request: UpdateRequest = {
      conninfo: this.#master,
      dataDirectory: this.#options.settings().dataDirectory ?? '',
    };
    const result = await runProgram(runtimePath(), [process.argv[1] ?? '', 'update-proxies'], {
      timeoutMs,
      readsAll: true,
      keepsRoot: true,
      cwd: process.cwd(),
      environment: { [requestVariable]: JSON.stringify(request) },
    });
    const line = /^\{"state":.*$/m.exec(result.output)?.[0];
    if (result.ok && line !== undefined) return JSON.parse(line);
    return { state: 'failed', why: describeFailure('update-proxies', result, timeoutMs) };
  }
}

const readText = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '');

/** Shows an edited or removed file. */
async function fileStamps(paths: readonly string[]): Promise<string> {
  const stampOf = (path: string): Promise<string> =>
    stat(path).then(
      ({ ino, ctimeMs }) => `${ino}:${ctimeMs}`,
      () => 'missing',
    );
  return (await Promise.all(paths.map(stampOf))).join();
}
