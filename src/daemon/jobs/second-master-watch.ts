/**
 * Logs an event on each master if a take-over or a forced failover has left two. It only reports: an operator must
 * choose the site whose commits count.
 */
import type pg from 'pg';
import { pollDirectly } from '../../cluster/polls/cluster-poll.js';
import {
  type FormerMaster,
  findFormerMasters,
  mayHaveFormerNodes,
  readFormerNodes,
} from '../../cluster/polls/former-nodes.js';
import type { Note } from '../../core/model/reasons.js';
import { replicaAsServer, replicasOf } from '../../core/model/replicas.js';
import { isDrill, type Registry, type Voter, type WorkerTrace } from '../../core/model/types.js';
import type { WithSession } from '../../jobs/scheduler.js';
import { queryWithTimeout } from '../../postgres/client/connect.js';
import { workersSql } from '../../postgres/voting/observation.js';

const timeoutMs = 3000;
const maxSilenceMs = 15_000;

export interface SecondMasterWatchOptions {
  readonly registry: () => Registry | null;
  readonly note: (note: Note) => void;
  readonly onChange?: () => void;
}

export class SecondMasterWatch {
  readonly #options: SecondMasterWatchOptions;
  /** What the last run found. */
  #logged: readonly string[] = [];
  formerMaster: FormerMaster | undefined;

  constructor(options: SecondMasterWatchOptions) {
    this.#options = options;
  }

  async run(withSession: WithSession): Promise<void> {
    const registry = this.#options.registry();
    if (registry === null || (replicasOf(registry).length === 0 && !mayHaveFormerNodes(registry))) return;
    // The shared session must not wait for a dead host.
    const servers = await withSession(async (client) => ({
      replicas: await absentReplicas(client, registry),
      removed: await readFormerNodes(client, registry),
    }));
    if (servers === undefined) return;
    const found = await Promise.all([
      this.#formerMasterNotes(registry, servers.removed),
      ...servers.replicas.map((replica) => takeOverNotes(registry, replica)),
    ]);
    const notes = new Map(found.flat().map((note) => [JSON.stringify(note), note]));
    for (const [key, note] of notes) if (!this.#logged.includes(key)) this.#options.note(note);
    this.#logged = [...notes.keys()];
  }

  async #formerMasterNotes(registry: Registry, removed: readonly Voter[]): Promise<readonly Note[]> {
    const masters = (await findFormerMasters(registry, removed)).filter(({ error }) => error === null);
    const before = this.formerMaster;
    [this.formerMaster] = masters;
    if (this.formerMaster?.name !== before?.name) this.#options.onChange?.();
    return masters.map(({ name, address }) => ({
      code: 'removed-master-runs',
      details: { server: name, address },
    }));
  }
}

/** A replica's worker polls the master until it takes over, so a healthy replica costs no login. */
async function absentReplicas(client: pg.Client, registry: Registry): Promise<readonly Voter[]> {
  const sql = `select ${workersSql("'^pgk \\S+ (.*)$'")} as workers`;
  const workers: readonly WorkerTrace[] =
    (await queryWithTimeout(client, sql, [], timeoutMs)).rows[0]?.workers ?? [];
  return replicasOf(registry)
    .filter(({ name }) => !workers.some((one) => one.name === name && one.silentMs < maxSilenceMs))
    .flatMap(({ name }) => replicaAsServer(registry, name) ?? []);
}

async function takeOverNotes(ours: Registry, replica: Voter): Promise<readonly Note[]> {
  const poll = await pollDirectly(ours, replica, true);
  const theirs = poll.kind === 'answered' ? poll.observation.registry : null;
  if (theirs?.systemIdentifier !== ours.systemIdentifier || isDrill(theirs) !== isDrill(ours)) return [];
  if (theirs.epoch <= ours.epoch || theirs.nodes.some(({ name }) => name === ours.master)) return [];
  return [
    { code: 'replica-took-over', details: { master: theirs.master ?? replica.name, epoch: theirs.epoch } },
  ];
}
