/** The SQL objects and the commands beside a master without its lease. Settings of the database stand in for the module. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { withSession } from '../../../src/cluster/connection/session.js';
import { lapseText } from '../../../src/cluster/diagnosis/subjects/master-lease.js';
import { requireLease } from '../../../src/cluster/requests/require-lease.js';
import { pgkeeper } from '../../support/command-line.js';
import { inUse } from '../../support/permit-polls.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
const query = (sql: string) => servers.master.query(sql);

before(async () => {
  await servers.create(['n1']);
  await servers.add('n1', servers.master.conninfo());
});
after(() => servers.remove());

const show = (permit: object, version = 4) =>
  query(`alter database postgres set pg_keeper.gate_version = '${version}';
    alter database postgres set pg_keeper.permit_state = '${JSON.stringify(permit)}'`);

test('health and findings need no worker to say what happens next', async () => {
  for (const outlook of [
    { graceLeftMs: 51_200 },
    { graceLeftMs: null },
    { graceLeftMs: null, isStarved: true },
  ]) {
    await show({ ...inUse, ...outlook });
    const message = `n1 ${lapseText(outlook, 'n2')}`;
    assert.deepEqual(
      await query(`select severity, node, message from pgkeeper.findings where topic = 'lease'`),
      [{ severity: 'problem', node: 'n1', message }],
    );
    assert.deepEqual(
      await query(
        `select master, can_fail_over, split_part(reason, '; no worker runs', 1) as reason from pgkeeper.health`,
      ),
      [{ master: 'n1', can_fail_over: null, reason: message }],
    );
  }
});

for (const state of ['in-use', 'ready'])
  test(`without a worker, switchover and pause leave nothing behind while the permit is ${state}`, async () => {
    await show({ ...inUse, state });
    const refusals = ['switchover', 'pause'].flatMap((name) => [
      assert.rejects(query(`select pgkeeper.${name}()`), {
        code: '55000',
        message: /the master has no lease/,
      }),
      pgkeeper([name, '-d', servers.master.conninfo()]).then(({ code, err }) => {
        assert.equal(code, 4, err);
        assert.match(err, /the master has no lease.*Start the master's worker \(/s);
      }),
    ]);
    await Promise.all(refusals);
    assert.deepEqual(await query('select id from pgkeeper.requests'), []);
    assert.deepEqual(await query('select pause from pgkeeper.cluster_plan'), [{ pause: 'off' }]);
  });

test('an older module, no permit, and a worker with its lease refuse nothing', async () => {
  const passes = async () => {
    await query('begin; select pgkeeper.pause(); rollback');
    await withSession(servers.master.conninfo(), (session) => requireLease(session, 'pause'));
    assert.deepEqual(await query('select topic from pgkeeper.findings'), [{ topic: 'worker' }]);
  };
  await show(inUse, 3).then(passes);
  await show({ state: 'none' }).then(passes);
  await withSession(servers.master.conninfo(), async ({ client }) => {
    await client.query(`set application_name = 'pgk master:connected n1'`);
    await show({ state: 'ready' }).then(passes);
  });
});
