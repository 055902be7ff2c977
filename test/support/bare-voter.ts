/**
 * A standby that serves as a voter, and vote sessions on it without workers. All locks are released after
 * each test.
 */
import { after, afterEach, before } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { RegistryServers } from './registry-servers.js';
import { VoteSession } from './vote-session.js';

/** Sets up one voter for all tests of the calling file. */
export function bareVoter() {
  const servers = new RegistryServers();
  const open: VoteSession[] = [];
  const voter = () => servers.get('n2');
  const locks = () =>
    voter().query<{ classid: number; objid: number }>(
      `select classid, objid from pg_locks where locktype = 'advisory'`,
    );

  async function sessionOf(worker: string, role = 'postgres', database = 'postgres', on = voter()) {
    const session = await new VoteSession(worker).opened(on.conninfo(role), database);
    open.push(session);
    return session;
  }

  before(async () => {
    await servers.create(['n1', 'n2']);
    await servers.master.query('create role watcher login in role pg_monitor, pg_signal_backend');
    await servers.untilStreaming('n2');
    const hasRole = async () =>
      (await voter().query(`select from pg_roles where rolname = 'watcher'`)).length > 0;
    await until('the standby has the roles', hasRole);
  });
  afterEach(async () => {
    for (const session of open.splice(0)) await session.end();
    await until('no lock is left', async () => (await locks()).length === 0);
  });
  after(() => servers.remove());
  return { voter, writable: () => servers.master, locks, sessionOf };
}
