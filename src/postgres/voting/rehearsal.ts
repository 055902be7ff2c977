/**
 * Warms up writeEpoch. Its first real call comes during a failover, and V8 takes longer to compile it than
 * the write takes. So a worker runs it once in advance, on a fake session.
 */
import type { Registry } from '../../core/model/types.js';
import type { SessionContext } from './session-context.js';
import { writeEpoch } from './write-epoch.js';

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

/** Nothing reaches a server. */
export async function rehearseEpoch(): Promise<void> {
  const query = async () => ({ command: 'SELECT', rowCount: 1, rows: [answer] });
  const session = { client: { query }, ownName: 'n1' } as unknown as SessionContext;
  const sync = { wish: '', members: [], needed: 0, wished: 0 };
  await writeEpoch(session, { kind: 'write-epoch', epoch: 2, sync, promoted: true, basis });
}
