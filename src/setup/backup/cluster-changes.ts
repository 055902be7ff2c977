/** What `backup setup` asks of the cluster: settings, a rolling restart, and one archived segment. */
import type { Session } from '../../cluster/connection/session.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { exitCodeOfChange } from '../../cluster/requests/change-procedure.js';
import { beginChange, withAnswers } from '../../cluster/requests/node-answers.js';
import { carryOut } from '../../cluster/requests/restart/carry-out.js';
import { type Plan, planRestart } from '../../cluster/requests/restart/plan.js';
import { makeChange } from '../../cluster/requests/settings/change.js';
import { outcomesOf } from '../../cluster/requests/settings/outcome.js';
import { pollUntil, readUntil } from '../../poll-until.js';
import { type Changes, queryRows, readStoredSettings } from '../../postgres/registry/cluster-settings.js';
import { actingAs } from '../../process/change-user.js';
import { CommandFailure, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import type { ServerOwner } from '../host/owner.js';
import type { NodeFacts } from './nodes.js';
import type { PgBackRest } from './pgbackrest.js';

interface Archiver {
  readonly archived: number;
  readonly failed: number;
  readonly isDone: boolean;
}

const archiverSql = `select archived_count::float8 as archived, failed_count::float8 as failed,
  not exists (select from pg_ls_archive_statusdir() where name = $1 || '.ready') as "isDone"
  from pg_stat_archiver`;

/** PostgreSQL tries a segment so often before it pauses. */
const archiverTries = 3;

export class ClusterChanges {
  readonly #nodes: readonly NodeFacts[];
  readonly #owner: ServerOwner;
  readonly #timeoutMs: number;
  #conninfo: string;

  constructor(nodes: readonly NodeFacts[], owner: ServerOwner, timeoutMs: number) {
    this.#nodes = nodes;
    this.#owner = owner;
    this.#timeoutMs = timeoutMs;
    this.#conninfo = nodes[0]?.conninfo ?? '';
  }

  #onMaster<T>(work: (master: Session) => Promise<T>): Promise<T> {
    return actingAs(this.#owner, () => onMaster(this.#conninfo, work));
  }

  /** The change that brings back the stored values of these settings. */
  async storedValues(names: readonly string[]): Promise<Changes> {
    const { rows } = await this.#onMaster(({ client }) => readStoredSettings(client));
    return Object.fromEntries(
      names.map((name) => [name, rows.find((row) => row.name === name)?.value ?? null]),
    );
  }

  /** Fails unless every node has the values in its files. */
  set(changes: Changes): Promise<void> {
    return this.#onMaster((master) =>
      withAnswers(master, 'set', async (answers) => {
        await beginChange(master, (await answers.read()).cluster, 'set');
        await makeChange({ master, answers, changes, timeoutMs: this.#timeoutMs });
        const { rows } = await readStoredSettings(master.client);
        const changed = rows.filter(({ name }) => Object.hasOwn(changes, name));
        const lacking = outcomesOf(changed, (await answers.read()).nodes)
          .flatMap(({ nodes }) => nodes)
          .filter(({ detail }) => detail !== null);
        if (lacking.length === 0) return;
        const text = [...new Set(lacking.map(({ node, detail }) => `${node}: ${detail}`))].join('; ');
        throw new CommandFailure(exitCodeOfChange(lacking) || exitCodes.failed, text);
      }),
    );
  }

  /** Refuses if one of these nodes could not be restarted now. */
  async refuseUnfitRestart(names: readonly string[]): Promise<void> {
    const { nodes, skipped } = await this.#planRestart(false, false);
    nodes.end();
    const left = skipped.find(({ node }) => names.includes(node));
    if (left !== undefined)
      throw refused(`${left.node} must be restarted, but ${left.why}; nothing was changed`, [
        `End that first: pgkeeper maintenance ${left.node} off`,
      ]);
  }

  /** Restarts the nodes on which a setting waits, and returns their names. */
  async restartPending(): Promise<readonly string[]> {
    let plan = await this.#planRestart(true, false);
    if (plan.losesData) {
      printStderr(
        `a switchover would lose data, such as unlogged tables, so ${plan.master} restarts in place`,
      );
      plan.nodes.end();
      plan = await this.#planRestart(true, true);
    }
    for (const warning of plan.warnings) printStderr(`warning: ${warning}`);
    const { master } = await actingAs(this.#owner, () => carryOut(plan, this.#conninfo, this.#timeoutMs));
    this.#conninfo = this.#nodes.find(({ name }) => name === master)?.conninfo ?? this.#conninfo;
    return plan.steps.map(({ node }) => node);
  }

  #planRestart(onlyPending: boolean, inPlace: boolean): Promise<Plan> {
    return this.#onMaster((master) => planRestart(master, { node: null, onlyPending, inPlace }));
  }

  /** Lets the master complete a segment, and finds that in the repository. Returns its name. */
  async verifyArchive(tool: PgBackRest): Promise<string> {
    const segment = await this.#onMaster((master) => this.#archiveSegment(master));
    const { archive } = await tool.readState();
    // An NFS client may show an old listing for some seconds.
    const isThere = (): Promise<boolean> => tool.has(`${segment}-`, `${archive}/${segment.slice(0, 16)}`);
    if (await pollUntil({ everyMs: 1000, timeoutMs: this.#timeoutMs }, isThere)) return segment;
    throw new Error(`the master has archived ${segment}, but this host does not find it in the repository`);
  }

  async #archiveSegment({ client }: Session): Promise<string> {
    const read = async (name: string): Promise<Archiver> =>
      (await queryRows<Archiver>(client, archiverSql, [name]))[0] as Archiver;
    let progress = await read('');
    // Without a new record, there would be nothing to switch.
    await queryRows(client, "select pg_create_restore_point('pgkeeper backup setup')");
    const [{ segment }] = (await queryRows(
      client,
      'select pg_walfile_name(pg_switch_wal() - 1) as segment',
    )) as [{ segment: string }];
    const fails = (now: Archiver): boolean => now.failed >= progress.failed + archiverTries;
    const last = await readUntil(
      { everyMs: 250, timeoutMs: this.#timeoutMs, progress: () => String(progress.archived) },
      () => read(segment),
      (now) => {
        if (now.archived !== progress.archived) progress = now;
        return now.isDone || fails(now);
      },
    );
    if (last.isDone) return segment;
    throw new CommandFailure(
      fails(last) ? exitCodes.failed : exitCodes.timeout,
      `the master has not archived ${segment}: its archive_command ${fails(last) ? 'fails' : 'hangs, or is not found'}`,
      ["The master's server log has the reason."],
    );
  }
}
