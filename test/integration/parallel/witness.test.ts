/**
 * Two nodes and a witness, so the majority rules apply in full. The witness is an ordinary server that can
 * serve other clusters too.
 */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { holdNames } from '../../../src/core/model/types.js';
import { formatHostNotice } from '../../../src/postgres/reports/host-notices.js';
import { NoticeSessions } from '../../../src/postgres/reports/notice-sessions.js';
import { witnessLeftovers } from '../../../src/setup/uninstall/saved-registry.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { keeperRole, makeServers } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, startOnTerminal } from '../../support/command-line.js';
import { FailoverCluster, registryOf, stepsOn } from '../../support/failover-cluster.js';
import { assertSafe } from '../../support/safety.js';
import { reloadAndWait } from '../../support/server-waits.js';
import { Witness, witnessRole } from '../../support/witness.js';

describe('two nodes and a witness', { concurrency: false }, () => {
  let two: FailoverCluster;
  let witness: Witness;

  before(async () => {
    witness = await Witness.create();
    two = await FailoverCluster.create({
      nodes: 2,
      syncNames: 'ANY 1 (n1, n2)',
      settings: { 'pg_keeper.startup_grace': '3s' },
    });
  });

  after(async () => {
    await two?.remove();
    await witness?.remove();
  });

  const step = stepsOn(() => two);
  const on = async () => ['-d', (await two.master()).server.conninfo()];
  const statusNow = async () => JSON.parse((await pgkeeper(['status', '--json', ...(await on())])).out);

  step('servers that cannot be a witness are refused, and nothing is stored', async () => {
    const { server } = two.node('n1');
    const standby = two.node('n2').server.conninfo();
    const own = await pgkeeper(['add-witness', 'w', standby, ...(await on())]);
    assert.equal(own.code, 4);
    assert.match(own.err, /member of this cluster/);
    const taken = await pgkeeper(['add-witness', 'n2', witness.conninfo, ...(await on())]);
    assert.match(taken.err, /"n2" is registered already/);
    assert.equal(taken.code, 4);
    await witness.server.query(`revoke pg_monitor from ${witnessRole}`);
    const blind = await pgkeeper(['add-witness', 'w', witness.conninfo, ...(await on())]);
    assert.match(blind.err, /may not see when the server was started[\s\S]*GRANT pg_monitor/);
    assert.doesNotMatch(blind.err, /grants\.sql/, 'grants.sql is for nodes, not for witnesses');
    await witness.server.query(
      `grant pg_monitor to ${witnessRole}; revoke create on database postgres from ${witnessRole}`,
    );
    const barred = await pgkeeper(['add-witness', 'w', witness.conninfo, ...(await on())]);
    assert.match(barred.err, /may not store the cluster state/);
    await witness.server.query(`grant create on database postgres to ${witnessRole}`);
    const silent = await pgkeeper([
      'add-witness',
      'w',
      'host=127.0.0.1 port=1 dbname=postgres',
      ...(await on()),
    ]);
    assert.match(silent.err, /does not answer/);
    assert.deepEqual(await server.query('select * from pgkeeper.witness_info'), []);
  });

  step("the witness's password comes from a file or a prompt, and a script is not asked", async () => {
    const { server, folder } = witness;
    const rules = join(server.dataDirectory, 'pg_hba.conf');
    writeFileSync(rules, `host all guarded 127.0.0.1/32 scram-sha-256\n${readFileSync(rules, 'utf8')}`);
    await server.query(`create role guarded login password 'it''s secret'`);
    const args = ['add-witness', 'w', server.conninfo('guarded'), ...(await on())];
    await reloadAndWait(server);
    assert.match((await pgkeeper(args)).err, /--password-file/);
    // The role lacks a privilege, which shows only after a successful login.
    const loggedIn = /may not see when the server was started/;
    const file = join(folder, 'password');
    writeFileSync(file, "it's secret\n");
    assert.match((await pgkeeper([...args, '--password-file', file])).err, loggedIn);
    assert.equal(await startOnTerminal([...args, '-w']).ended, 3);
    const asking = startOnTerminal(args);
    await until('it prompts', () => asking.out().includes('Password for user guarded on w: '));
    asking.child.stdin?.write("it's secret\n");
    await asking.ended;
    assert.match(asking.out(), loggedIn);
    assert.doesNotMatch(asking.out(), /it's secret/);
  });

  step(
    'a new witness votes, stores the cluster state, shows in status and check, and ends the two-node warning',
    async () => {
      const added = await pgkeeper([
        'add-witness',
        'w',
        witness.conninfo,
        '--timeout',
        '30s',
        ...(await on()),
      ]);
      assert.equal(added.code, 0, added.err);
      assert.match(added.err + added.out, /has a vote/);
      await two.untilAllVote('n1');
      const status = await statusNow();
      assert.deepEqual(status.quorum, { voters: 3, needed: 2, held: 3 });
      assert.deepEqual(status.warnings, []);
      const row = status.nodes.find((node: { name: string }) => node.name === 'w');
      assert.equal(row.role, 'witness');
      assert.equal(row.state, 'witness');
      assert.equal(row.lease, 'n1');
      const check = await pgkeeper(['check', '--verbose', ...(await on())]);
      assert.match(check.out, /votes and stores cluster state/);
      assert.doesNotMatch(check.out, /two nodes/);
      const [{ role, state }] = (await two
        .node('n2')
        .server.query(`select role, state from pgkeeper.status where name = 'w'`)) as [
        { role: string; state: string },
      ];
      assert.deepEqual({ role, state }, { role: 'witness', state: 'witness' });
      const twice = await pgkeeper(['add-witness', 'w2', witness.conninfo, ...(await on())]);
      assert.match(twice.err, /registered already, as witness "w"/);
      const client = await two.node('n1').server.connect();
      const leftovers = await witnessLeftovers(client).finally(() => client.end());
      const [, removal] = /^the witness w .* database postgres: DELETE (.*)$/.exec(leftovers.join()) ?? [];
      assert.equal((await witness.server.query(`select ${removal}`)).length, 1, 'uninstall names its row');
    },
  );

  step("the witness's vote allows a failover without loss, and the old master rejoins", async () => {
    const old = await two.master();
    const since = performance.now();
    const next = await two.crash(old);
    two.assertNoOverlap(since);
    await two.assertNothingLost(next);
    await two.cluster.untilSettled(next.name);
    await two.untilAllVote(next.name);
  });

  /** The former master's server does not come back until `work` has run on the new master. */
  async function switchOverAnd(work: (next: TestNode) => Promise<void>): Promise<void> {
    const [old, wall] = [await two.master(), Date.now()];
    const next = two.cluster.nodes.find((node) => node !== old) ?? assert.fail();
    await old.server.query('select pgkeeper.switchover($1)', [next.name]);
    await old.worker.untilDecision('server-retired', wall);
    old.worker.freeze();
    try {
      await next.worker.untilDecision('master-ready', wall);
      await work(next);
    } finally {
      old.worker.thaw();
    }
    await two.cluster.untilSettled(next.name);
    await two.untilAllVote(next.name);
  }

  const namesOn = async ({ server }: TestNode) =>
    (await server.query<{ names: string }>(`select current_setting('synchronous_standby_names') as names`))[0]
      ?.names;

  step(
    'after a switchover, commits wait for the former master, unless it is stopped on purpose',
    async () => {
      await switchOverAnd(async (next) => assert.notEqual(await namesOn(next), ''));
      const { name } = await two.master();
      const notice = new NoticeSessions(() =>
        two.cluster.nodes.map(({ server }) => server.conninfo(keeperRole)),
      );
      await notice.show(formatHostNotice('stopping', name));
      await switchOverAnd(async (next) => assert.notEqual(await namesOn(next), holdNames)).finally(() =>
        notice.show(null),
      );
    },
  );

  step('a restart of the witness causes no election, and the master regains its vote', async () => {
    const master = await two.master();
    const { epoch } = await registryOf(master);
    await witness.server.stop();
    await until('one vote is missing', async () => (await statusNow()).quorum.held === 2);
    await two.untilWriting();
    await witness.server.start();
    await two.untilAllVote(master.name);
    assert.equal((await registryOf(master)).epoch, epoch);
  });

  step('the witness knows that the lost master was degraded, so the standby is not promoted', async () => {
    const master = await two.master();
    const other = two.cluster.nodes.find(({ name }) => name !== master.name);
    assert.ok(other !== undefined);
    await other.worker.kill();
    other.server.kill();
    await master.worker.untilDecision('went-async');
    await two.untilWriting();
    await until('the witness has the newest cluster state', async () => {
      const [kept] = await witness.kept();
      const [row] = await master.server.query<{ version: string }>(
        'select version from pgkeeper.cluster_state',
      );
      return kept?.version === row?.version;
    });
    const wall = Date.now();
    await master.worker.kill();
    master.server.kill();
    await other.server.start();
    other.worker.start();
    const blocked = await other.worker.untilDecision('election-blocked', wall, 90_000);
    assert.match(blocked.msg, new RegExp(`waiting for ${master.name}`));
    const [row] = await other.server.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
    assertSafe(row?.standby === true, `${other.name} was promoted without the commits of ${master.name}`);
    const there = ['-d', other.server.conninfo()];
    const explained = await pgkeeper(['explain', ...there]);
    assert.match(explained.out, /No\s+node\s+can\s+be\s+promoted/);
    assert.match(
      explained.out,
      new RegExp(`is degraded: only\\s+${master.name} has .* waits\\s+for\\s+${master.name}\\.`, 's'),
    );
    const named = await pgkeeper(['failover', other.name, '--yes', ...there]);
    assert.equal(named.code, 4, named.out + named.err);
    await master.server.start();
    master.worker.start();
    const next = await until('a node is master', () => two.cluster.master(), 60_000);
    await two.untilWriting();
    await two.assertNothingLost(next);
    await two.untilAllVote(next.name);
  });

  step('a replaced witness server has no vote until it is added again', async () => {
    const master = await two.master();
    const wall = Date.now();
    await witness.replace();
    await master.worker.untilDecision('witness-changed', wall);
    await two.untilWriting();
    assert.match(
      (await statusNow()).warnings.join(),
      /a different server answers at the address of witness w/,
    );
    const check = await pgkeeper(['check', ...(await on())]);
    assert.equal(check.code, 1);
    assert.match(check.out, /add-witness under another name, then pgkeeper del-witness w/);
    const removed = await pgkeeper(['del-witness', 'w', ...(await on())]);
    assert.equal(removed.code, 0, removed.err);
    const added = await pgkeeper(['add-witness', 'w', witness.conninfo, '--timeout', '30s', ...(await on())]);
    assert.equal(added.code, 0, added.err);
    await two.untilAllVote(master.name);
    const unknown = await pgkeeper(['del-witness', 'v', ...(await on())]);
    assert.equal(unknown.code, 2);
  });

  step('one witness serves two clusters, and each has its own vote there', async () => {
    const master = await two.master();
    // Initialize new servers, because the vote's lock key depends on the system identifier.
    const second = await FailoverCluster.create({ nodes: 2, syncNames: 'ANY 1 (n1, n2)', makeServers });
    try {
      const { server } = second.node('n1');
      const added = await pgkeeper([
        'add-witness',
        'w',
        witness.conninfo,
        '--timeout',
        '30s',
        '-d',
        server.conninfo(),
      ]);
      assert.equal(added.code, 0, added.err);
      await second.untilAllVote('n1');
      assert.equal((await witness.kept()).length, 2);
      const next = await second.crash(second.node('n1'));
      await second.assertNothingLost(next);
      await two.untilAllVote(master.name);
      assert.equal((await two.master()).name, master.name);
    } finally {
      await second.remove();
    }
  });
});
