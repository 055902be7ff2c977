/** Follows docs/major-upgrade.md on three nodes, and then fails over in the upgraded cluster. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { grantsFor } from '../../../src/postgres/registry/grants.js';
import { findPostgres } from '../../../src/process/find-postgres.js';
import { runProgram } from '../../../src/process/run-command.js';
import { textOf } from '../../../src/process/text-of.js';
import { keeperRole, TestCluster, type TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { auditWrites } from '../../../src/testbed/writer.js';
import { pgkeeper, program } from '../../support/command-line.js';
import {
  FailoverCluster,
  failoverTimeMs,
  installation,
  untilAllVote,
} from '../../support/failover-cluster.js';
import { assertNoneLost } from '../../support/safety.js';
import { skipLoudly } from '../../support/skip.js';

const syncNames = 'ANY 1 (n1, n2, n3)';

const newestBin = process.env['PGKEEPER_TEST_NEWEST_BIN'];

async function succeeds(...args: string[]): Promise<string> {
  const { code, out, err } = await pgkeeper(args);
  assert.equal(code, 0, `${args[0]}: ${out}${err}`);
  return out;
}

async function stopCluster(old: FailoverCluster): Promise<void> {
  await old.writer.stop();
  const paused = await pgkeeper(['pause', '--json', '-d', old.node('n2').server.conninfo()]);
  assert.equal(paused.code, 0, paused.err);
  assert.equal(JSON.parse(paused.out).confirmed, true);
  for (const name of ['n1', 'n3', 'n2']) await old.node(name).worker.stop();
  assert.deepEqual(
    old
      .node('n2')
      .worker.decisions()
      .filter(({ reason }) => reason === 'master-left'),
    [],
  );
  // An operator needs longer than T between two steps.
  await delay(failoverTimeMs + 1000);
  assert.equal((await old.cluster.master())?.name, 'n2');
  for (const name of ['n2', 'n1', 'n3']) await old.node(name).server.stop();
}

/**
 * PostgreSQL 15.20 gives every column the option pg_attver, and pg_upgrade fails if the new server is too old
 * to know it, as 18.6 is. The two versions come from different sources here, so the target may lag.
 */
async function forgetColumnVersions({ server }: TestNode): Promise<void> {
  await server.query(`update pg_attribute set attoptions = null
    where attrelid >= 16384 and attoptions::text ~ '^[{]pg_attver=[0-9]+[}]$'`);
}

async function upgrade({ server: from }: TestNode, { server: to }: TestNode): Promise<void> {
  const [oldBin, newBin] = [from.installation.binDirectory, to.installation.binDirectory];
  const args = [
    '-U',
    'postgres',
    '-b',
    oldBin,
    '-B',
    newBin,
    '-d',
    from.dataDirectory,
    '-D',
    to.dataDirectory,
  ];
  const result = await runProgram(
    '/bin/sh',
    ['-c', 'cd "$0" && exec "$@"', to.folder, join(newBin, 'pg_upgrade'), '--no-sync', ...args],
    { deadlineMs: 120_000, asOwnerOf: to.folder },
  );
  const [, log] = /last few lines of "(.*)"/.exec(result.output) ?? [];
  assert.ok(result.ok, `${result.output}${log === undefined ? '' : textOf(log).slice(-2000)}`);
}

async function cloneFrom(master: TestNode, { name, server, worker }: TestNode): Promise<void> {
  const local = [`port=${server.port}`, `unix_socket_directories=${server.folder}`];
  await succeeds(
    ...['clone', '--from', master.server.conninfo(keeperRole), '-D', server.dataDirectory, '--name', name],
    ...['--bin-directory', server.installation.binDirectory, '--register'],
    ...local.flatMap((setting) => ['--set', setting]),
  );
  worker.start();
}

test('a cluster that is upgraded with pg_upgrade keeps its rows and events, and fails over', async (context) => {
  const newer = newestBin === undefined ? installation : findPostgres(newestBin);
  if (newer.major <= installation.major) return skipLoudly(context, 'there is no newer PostgreSQL');
  const old = await FailoverCluster.create({ nodes: 3, syncNames });
  context.after(() => old.remove());
  const { keepaliveTime = '1s', settings = {} } = old.cluster.options;
  const fresh = new TestCluster({
    nodes: 3,
    installation: newer,
    program,
    keepaliveTime,
    settings,
    syncNames,
  });
  context.after(() => fresh.remove());
  try {
    // The old cluster must be on a later timeline than the new one.
    await old.untilAllVote('n1');
    await succeeds('switchover', 'n2', '-d', old.node('n1').server.conninfo());
    await old.cluster.untilSettled('n2');
    await old.untilAllVote('n2');
    const master = await fresh.addServer('n2');
    await master.server.initialise(newer.major >= 18 ? ['--no-data-checksums'] : []);
    await forgetColumnVersions(old.node('n2'));
    await stopCluster(old);
    await upgrade(old.node('n2'), master);

    await master.server.start();
    await master.server.query(grantsFor(keeperRole, { withoutPassword: true }));
    await master.server.query('delete from pgkeeper.node_info');
    await master.server.query('select pgkeeper.add_node($1, $2)', ['n2', master.server.conninfo(keeperRole)]);
    assert.deepEqual(
      await master.server.query(
        'select pause, sync_needed, sync_members from pgkeeper.cluster_plan, pgkeeper.cluster_state',
      ),
      [{ pause: 'off', sync_needed: 0, sync_members: [] }],
    );
    master.worker.start();
    for (const name of ['n1', 'n3']) await cloneFrom(master, await fresh.addServer(name));
    for (const { server } of fresh.nodes)
      await server.changeSettings({ synchronous_standby_names: syncNames });
    await fresh.untilSettled('n2');
    await untilAllVote(fresh, 'n2');
    const check = await pgkeeper(['check', '-d', master.server.conninfo(keeperRole)]);

    master.server.kill();
    const next = await until('a standby takes over', async () => {
      const found = await fresh.master();
      return found?.name === 'n2' ? null : found;
    });
    await fresh.untilSettled(next.name);
    assertNoneLost((await auditWrites([old.writer], next.server)).lost, next.name);
    assert.match(
      await succeeds('history', '-d', next.server.conninfo()),
      /n1 +n2 +switchover.*n2 +n[13] +crash/s,
    );
    assert.equal(check.code, 0, check.out + check.err);
  } catch (error) {
    console.error(old.cluster.logs(), fresh.logs());
    throw error;
  }
});
