/** What `backup setup` asks of the cluster: settings, a rolling restart, and one archived segment. */
import type { Session } from '../../cluster/connection/session.js';
import { onMaster } from '../../cluster/polls/on-master.js';
import { exitCodeOfChange } from '../../cluster/requests/change-procedure.js';
import { beginChange, withAnswers } from '../../cluster/requests/node-answers.js';
import { carryOut } from '../../cluster/requests/restart/carry-out.js';
import { type Plan, planRestart } from '../../cluster/requests/restart/plan.js';
import { makeChange } from '../../cluster/requests/settings/change.js';
import { outcomesOf } from '../../cluster/requests/settings/outcome.js';
import type { ServerOwner } from '../../host/machine/owner.js';
import { type Changes, readStoredSettings } from '../../postgres/registry/cluster-settings.js';
import { actingAs } from '../../process/change-user.js';
import { CommandFailure, exitCodes, refused } from '../../terminal/exit-codes.js';
import { printStderr } from '../../terminal/output.js';
import type { NodeFacts } from './nodes.js';
import type { PgBackRest } from './pgbackrest.js';
import { verifyArchive } from './verify-archive.js';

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
    const { nodes, skipped } = await this.#planRestart(false);
    nodes.end();
    const left = skipped.find(({ node }) => names.includes(node));
    if (left !== undefined)
      throw refused(`${left.node} must be restarted, but ${left.why}; nothing was changed`, [
        `End that first: pgkeeper maintenance ${left.node} off`,
      ]);
  }

  /** Restarts the nodes on which a setting waits, and returns their names. */
  async restartPending(): Promise<readonly string[]> {
    const plan = await this.#planRestart(true);
    for (const warning of plan.warnings) printStderr(`warning: ${warning}`);
    const { master } = await actingAs(this.#owner, () => carryOut(plan, this.#conninfo, this.#timeoutMs));
    this.#conninfo = this.#nodes.find(({ name }) => name === master)?.conninfo ?? this.#conninfo;
    return plan.steps.map(({ node }) => node);
  }

  #planRestart(onlyPending: boolean): Promise<Plan> {
    return this.#onMaster((master) =>
      planRestart(master, { node: null, onlyPending, inPlace: false, acceptDataLoss: false }),
    );
  }

  verifyArchive(tool: PgBackRest): Promise<string> {
    return verifyArchive((work) => this.#onMaster(work), tool, this.#timeoutMs);
  }
}
