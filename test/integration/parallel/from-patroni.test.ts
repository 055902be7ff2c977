/** Takes over a running Patroni cluster with the commands of docs/from-patroni.md, while a client writes. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { auditWrites, createWritesTable, Writer } from '../../../src/testbed/writer.js';
import { pgkeeper, type Running, start } from '../../support/command-line.js';
import { get } from '../../support/http-client.js';
import { hasPatroni, PatroniCluster } from '../../support/patroni.js';
import { assertAnswersAsPatroni, type Kind } from '../../support/patroni-requests.js';
import { assertNoneLost, assertNoOverlap, withLogs } from '../../support/safety.js';
import { skipLoudly } from '../../support/skip.js';

const page = readFileSync(new URL('../../../../docs/from-patroni.md', import.meta.url), 'utf8');

/** The lines of the page's code block that contains `words`. */
function commandsWith(words: string): readonly string[] {
  const block = page.split('\n\n').find((part) => part.startsWith('    ') && part.includes(words));
  assert.ok(block !== undefined, `from-patroni.md has no commands with "${words}"`);
  return block.split('\n').map((line) => line.trim());
}

function valuesOn(servers: readonly TestServer[], sql: string): Promise<unknown[]> {
  return Promise.all(servers.map(async (server) => Object.values((await server.query(sql))[0] ?? {})[0]));
}

/** Proves the table with which the unit tests judge pgkeeper's listener. */
async function askPatroni({ leader, apis }: PatroniCluster): Promise<void> {
  const standbys = await leader.query<{ name: string; kind: Kind }>(
    'select application_name as name, sync_state as kind from pg_stat_replication',
  );
  for (const { name, kind } of [{ name: leader.name, kind: 'master' } as const, ...standbys]) {
    const api = apis.get(name) ?? assert.fail(`${name} is no member`);
    await until(`${name} knows that it is ${kind}`, async () => (await get(api, `/${kind}`)).status === 200);
    await assertAnswersAsPatroni(api, kind);
  }
}

async function takeOver(patroni: PatroniCluster, workers: Running[]): Promise<void> {
  const { servers, leader } = patroni;
  patroni.shell(leader, 'patronictl -c patroni.yml pause --wait');
  await patroni.stopMembers();

  const script = commandsWith('postmaster.opts').join('\n');
  for (const server of [...servers].reverse())
    patroni.shell(server, script.replace('/var/lib/postgresql/15/main', server.dataDirectory));

  const passwordFile = join(patroni.folder, 'password');
  writeFileSync(passwordFile, 'keeper-secret\n', { mode: 0o600 });
  for (const server of servers) {
    const command =
      server === leader
        ? ['init', '--network', '127.0.0.0/24']
        : ['join', '--from', leader.conninfo('pgkeeper')];
    const flags = ['-D', server.dataDirectory, '--name', server.name, '--host', server.host, '--no-service'];
    const outcome = await pgkeeper(
      [...command, ...flags, '--password-file', passwordFile],
      server.environment,
    );
    assert.equal(outcome.code, 0, outcome.out + outcome.err);
    workers.push(start(['worker', '-D', server.dataDirectory], server.environment));
  }

  // A slot stays active for a moment after its standby has reloaded.
  for (const line of commandsWith('pg_drop_replication_slot'))
    for (const server of servers)
      await until(`${server.name} has run ${line}`, () => patroni.shell(server, line) ?? true, 10_000, 500);
}

test('pgkeeper takes over from Patroni without a restart, and then survives a crash of the master', async (context) => {
  if (!hasPatroni()) return skipLoudly(context, 'patroni or etcd is not installed');
  const patroni = new PatroniCluster();
  const workers: Running[] = [];
  let writer: Writer | undefined;
  try {
    await patroni.create();
    const { servers, leader } = patroni;
    await context.test('Patroni agrees with the table of requests', () => askPatroni(patroni));
    await createWritesTable(leader);
    const client = new Writer({ servers, number: 0, pauseMs: 20 });
    writer = client;
    client.start();
    const startsSql = 'select pg_postmaster_start_time()::text';
    const starts = await valuesOn(servers, startsSql);

    await takeOver(patroni, workers);
    await until(
      'check finds no problem',
      async () => (await pgkeeper(['check', '-d', leader.conninfo()], leader.environment)).code === 0,
      60_000,
      1000,
    );
    assert.deepEqual(await valuesOn(servers, startsSql), starts);
    const slotsSql = `select count(*)::int from pg_replication_slots where slot_name !~ '^pgkeeper_'`;
    assert.deepEqual(await valuesOn(servers, slotsSql), [0, 0, 0]);

    const killedAt = performance.now();
    leader.kill();
    const first = await until(
      'another node takes writes',
      () => client.firstSince(killedAt, leader.name),
      60_000,
    );
    const master = servers.find(({ name }) => name === first.server) as TestServer;
    await until(
      'both other nodes stream from the new master',
      async () =>
        (await master.query(`select from pg_stat_replication where state = 'streaming'`)).length === 2,
      90_000,
      300,
    );
    await client.stop();
    const audit = await auditWrites([client], master);
    assertNoneLost(audit.lost, master.name);
    assertNoOverlap(audit.overlapMs);
    // The worker has restarted the old leader. Patroni's options must not override its files any more.
    assert.deepEqual(
      await leader.query(`select setting, source from pg_settings where name = 'max_connections'`),
      [{ setting: '120', source: 'configuration file' }],
    );
  } catch (error) {
    throw withLogs(error, [patroni.logs(), ...workers.map((worker) => worker.out())].join('\n'));
  } finally {
    await writer?.stop();
    for (const { child } of workers) child.kill('SIGTERM');
    await Promise.all(workers.map(({ ended }) => ended));
    await patroni.remove();
  }
});
