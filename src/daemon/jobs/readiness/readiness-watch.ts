/**
 * Finds what would keep this standby from taking over or from following: once a minute, and after a reload. It also
 * counts the elections that fail. The worker report carries both to the diagnosis. No election depends on it.
 */

import type pg from 'pg';
import { ArchivingTrial, readArchiveCommand } from '../../../backup/jobs/archiving-trial.js';
import { shortFix } from '../../../cluster/diagnosis/finding.js';
import { findingsOfServer } from '../../../cluster/diagnosis/prerequisites/server.js';
import { isUnexpected } from '../../../cluster/polls/read-failure.js';
import { readServerFacts } from '../../../cluster/polls/server-facts.js';
import { keywordOf, maskConninfo } from '../../../core/formats/conninfo.js';
import { type Note, type ReasonCode, sentence } from '../../../core/model/reasons.js';
import type { Registry } from '../../../core/model/types.js';
import type { Next, WithSession } from '../../../jobs/scheduler.js';
import type { SharedSession } from '../../../jobs/shared-session.js';
import type { Situation } from '../../../jobs/situation.js';
import { classifyFailure, type FailureKind } from '../../../postgres/client/failure.js';
import { type Fault, loginRetryMs, type WorkerReport } from '../../../postgres/reports/worker-report.js';
import type { Settings } from '../../../settings/settings.js';
import { programVersion } from '../../../terminal/version.js';
import { abilityOf } from '../../../text/failover-effect.js';
import { ArchiveTrial, readRestoreCommand } from './archive.js';
import { type Clients, clientFaults, readClients } from './clients.js';
import { fileFaults } from './files.js';

const timeoutMs = 3000;
/** Two candidates that meet may both give up, and succeed in the next round. */
const maxFailedElections = 2;
const electionFailures: readonly ReasonCode[] = [
  'election-aborted',
  'election-blocked',
  'election-left-behind',
  'election-stale',
  'election-lagging',
  'fencing-command-failed',
  'promotion-failed',
];
/** The server is busy, or goes down. The last result stands. */
const passing: readonly FailureKind[] = [
  'timeout',
  'statement-timeout',
  'lock-timeout',
  'cut',
  'admin-shutdown',
  'crash-shutdown',
];

export interface ReadinessWatchOptions {
  readonly nodeName: string;
  readonly dataDirectory: string;
  readonly settings: () => Pick<Settings, 'fencingCommand' | 'backupCommand'>;
  readonly situation: () => Situation;
  readonly registry: () => Registry | null;
  readonly sessionOnMaster: SharedSession;
  readonly masterConninfo: () => string | null;
  readonly note: (note: Note) => void;
  readonly onChange: () => void;
}

export class ReadinessWatch {
  readonly #options: ReadinessWatchOptions;
  readonly #archive: ArchiveTrial;
  readonly #archiving: ArchivingTrial;
  #clients: Clients | null = null;
  #seen: readonly Fault[] = [];
  #reported: readonly Fault[] = [];
  #failedElections = 0;
  #electionError: string | undefined;

  constructor(options: ReadinessWatchOptions) {
    this.#options = options;
    this.#archive = new ArchiveTrial(options.dataDirectory);
    this.#archiving = new ArchivingTrial(options.dataDirectory, options.nodeName);
  }

  onReload(): void {
    this.#archiving.expire();
  }

  stop(): void {
    this.#archive.stop();
    this.#archiving.stop();
    this.#options.sessionOnMaster.end();
  }

  get report(): Pick<WorkerReport, 'faults' | 'electionError'> {
    return { faults: this.#reported, electionError: this.#electionError };
  }

  onDecision(record: Note): void {
    if (!electionFailures.includes(record.code)) return;
    this.#failedElections += 1;
    if (this.#failedElections >= maxFailedElections) this.#setElectionError(maskConninfo(sentence(record)));
  }

  onSituation({ state }: Situation): void {
    if (!state.isSettled) return;
    this.#failedElections = 0;
    this.#setElectionError(undefined);
  }

  #setElectionError(error: string | undefined): void {
    if (error === this.#electionError) return;
    this.#electionError = error;
    this.#options.onChange();
  }

  async run(withSession: WithSession): Promise<Next> {
    const { situation, dataDirectory, settings } = this.#options;
    const { state, isCalm, isServing } = situation();
    if (state.role === 'master' || state.role === 'replica') {
      this.#archive.stop();
      this.#archiving.stop();
      this.#take([]);
      return 'idle';
    }
    const registry = this.#options.registry();
    // A first election is not disturbed. After failed ones, the operator needs the cause.
    if (registry === null || !isServing || !(isCalm || this.#failedElections > 0)) return loginRetryMs;
    const ofMaster = state.isSettled ? await this.#readClients() : [];
    const examine = async (client: pg.Client) => ({
      faults: await this.#serverFaults(client, registry, this.#clients),
      restoreCommand: await readRestoreCommand(client),
      archiveCommand: await readArchiveCommand(client),
    });
    const server = await withSession((client) =>
      examine(client).catch((error: unknown) => ({
        faults: unexamined('the server', error),
        restoreCommand: '',
        archiveCommand: '',
      })),
    );
    if (server === undefined) return loginRetryMs;
    this.#take([
      ...server.faults,
      ...ofMaster,
      ...(await fileFaults(dataDirectory, settings().fencingCommand)),
      ...(await this.#archive.faults(server.restoreCommand)),
      ...(await this.#archiving.faults({
        archiveCommand: server.archiveCommand,
        backupCommand: settings().backupCommand,
      })),
    ]);
    const isUrgent = (one: Fault): boolean => one.failover !== 'none' || !this.#reported.includes(one);
    return this.#seen.some(isUrgent) ? loginRetryMs : 'idle';
  }

  /** The last clients stand while the master is busy or gives no session, which the trial logins report. */
  async #readClients(): Promise<readonly Fault[]> {
    const { masterConninfo, sessionOnMaster } = this.#options;
    const conninfo = masterConninfo();
    if (conninfo === null) return [];
    const read = async (master: pg.Client): Promise<readonly Fault[]> => {
      this.#clients = await readClients(master);
      return [];
    };
    return sessionOnMaster
      .use((session) =>
        session.run(conninfo, timeoutMs, (master) =>
          read(master).catch((error: unknown) => unexamined("the master's clients", error)),
        ),
      )
      .catch(() => []);
  }

  /** Makes the tests of `pgkeeper check`, and keeps the findings that declare an effect on a failover. */
  async #serverFaults(
    client: pg.Client,
    { nodes }: Registry,
    clients: Clients | null,
  ): Promise<readonly Fault[]> {
    const { nodeName } = this.#options;
    const facts = await readServerFacts(client, nodeName);
    const found = findingsOfServer(facts, {
      programVersion: programVersion(),
      others: nodes.flatMap(({ name }) => (name === nodeName ? [] : name)),
      witnesses: nodes.filter(({ kind }) => kind === 'witness').length,
      registered: true,
      hasPassword: nodes.some(({ conninfo }) => keywordOf(conninfo, 'password') !== undefined),
    });
    return [
      ...found
        .filter(({ failover }) => abilityOf(failover) !== undefined)
        .map((one) => ({
          topic: one.topic,
          failover: one.failover,
          text: one.text,
          fix: shortFix(one) ?? 'run pgkeeper check',
        })),
      ...(facts.unread ?? []).filter(isUnexpected).map(({ what, error }) => unverified(what, error)),
      ...(clients === null ? [] : await clientFaults(client, clients, facts)),
    ];
  }

  /** A fault counts from its second sighting, because somebody may be in the middle of a change. */
  #take(found: readonly Fault[]): void {
    const { note, onChange } = this.#options;
    const [before, seen] = [this.#reported, this.#seen];
    const isIn = (list: readonly Fault[], { topic, failover }: Fault): boolean =>
      list.some((one) => one.topic === topic && one.failover === failover);
    const reported = found.filter((one) => seen.some(({ topic }) => topic === one.topic));
    this.#seen = found;
    this.#reported = reported;
    if (JSON.stringify(reported) !== JSON.stringify(before)) onChange();
    for (const { topic, text } of before.filter((one) => !isIn(reported, one)))
      note({ code: 'failover-risk-ended', details: { topic, detail: text } });
    for (const { topic, text } of reported.filter((one) => !isIn(before, one)))
      note({ code: 'failover-at-risk', details: { topic, detail: text } });
  }
}

/** Throws an error that passes. */
function unexamined(what: string, error: unknown): readonly Fault[] {
  const { kind, message } = classifyFailure(error);
  if (passing.includes(kind)) throw error;
  return [unverified(what, message)];
}

function unverified(what: string, error: string): Fault {
  const text = `its worker could not examine ${what}: ${error}`;
  return { topic: 'unverified', failover: 'maybe-election', text, fix: 'correct what the error names' };
}
