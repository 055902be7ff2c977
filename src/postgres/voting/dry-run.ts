/** Runs parts of a failover in advance and without effect, because their first run is much slower than later ones. */
import type { Registry } from '../../core/model/types.js';
import { endSessions } from './end-sessions.js';
import { readFailoverRequest } from './questions.js';
import type { SessionContext } from './session-context.js';
import { readChecks } from './votes.js';
import { waitingQueryOf } from './waiting.js';
import { writeEpoch } from './write-epoch.js';

/** Loads PL/pgSQL and what the triggers of the registry use. It waits for no lock, and changes nothing. */
export const loadTriggersBlock = `begin
  perform set_config('lock_timeout', '1ms', true);
  perform pgkeeper.registry_json(), pgkeeper.give_way();
  execute 'explain update pgkeeper.node_info set is_master = false where is_master';
  execute 'explain update pgkeeper.cluster_state set version = version + 1';
end`;

/** A missing or locked registry is no error here. */
const loadTriggersSql = `do $$ begin ${loadTriggersBlock}; exception when others then null; end $$`;

/** Makes a new session plan the statements of an election. A failure shows again when they are needed. */
export function dryRunElection(session: SessionContext, isLocal: boolean): void {
  const statements: Promise<unknown>[] = [readChecks(session)];
  if (isLocal)
    statements.push(
      readFailoverRequest(session),
      endSessions(session, 'plan'),
      session.client.query(loadTriggersSql),
    );
  else if (session.witness === null)
    statements.push(session.client.query(waitingQueryOf({ kind: 'streaming', host: '', port: 0 }, 0)));
  void Promise.allSettled(statements);
}

const basis: Registry = {
  epoch: 1,
  version: 1,
  promotionId: null,
  promotions: [],
  systemIdentifier: '1',
  master: null,
  syncWish: '',
  syncMembers: [],
  syncNeeded: 0,
  syncWished: 0,
  voters: [],
  nodes: [],
};

/** One row that answers every statement of writeEpoch. */
const answer = {
  recovering: false,
  epoch: '1',
  version: '1',
  system_identifier: '1',
  promotions: [],
  voters: [],
  nodes: [{ name: 'n1', seqno: 1, kind: 'node', conninfo: '' }],
  id: '',
  timeline: 1,
  lsn: '0/0',
};

/** V8 takes longer to compile writeEpoch than the write takes. Nothing reaches a server. */
export async function dryRunEpoch(): Promise<void> {
  const query = async () => ({ command: 'SELECT', rowCount: 1, rows: [answer] });
  const session = { client: { query }, ownName: 'n1' } as unknown as SessionContext;
  const sync = { desiredSync: '', members: [], needed: 0, wished: 0 };
  await writeEpoch(session, { kind: 'write-epoch', epoch: 2, sync, promoted: true, basis });
}
