/** Moves a running, asynchronous cluster of Patroni 4 while a client writes. test/hosts has the move with systemd. */

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { unknownDcsKeys, unknownFileKeys } from '../../../src/setup/patroni/known-keys.js';
import type { TestServer } from '../../../src/testbed/server.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper, start } from '../../support/command-line.js';
import { get } from '../../support/http-client.js';
import { fileOf, hasPatroni, PatroniCluster } from '../../support/patroni.js';
import { assertAnswersAsPatroni, type Kind } from '../../support/patroni-requests.js';
import { installation } from '../../support/setup-host.js';
import { skipLoudly } from '../../support/skip.js';

/** Proves the table with which the unit tests judge pgkeeper's listener. */
async function askPatroni({ servers, apis }: PatroniCluster) {
  const kinds: readonly Kind[] = ['master', 'sync', 'async'];
  for (const [i, kind] of kinds.entries()) {
    const api = apis.get(servers[i]?.name ?? '') ?? assert.fail();
    await until(`a member knows that it is ${kind}`, async () => (await get(api, `/${kind}`)).status === 200);
    await assertAnswersAsPatroni(api, kind);
  }
}

test('pgkeeper takes over from Patroni 4 without a restart, and then survives a crash of the master', async (context) => {
  if (!hasPatroni()) return skipLoudly(context, 'patroni-13 or etcd is not installed');
  const patroni = new PatroniCluster(installation);
  await patroni.during(async () => {
    await patroni.create(
      { 'pg-1': {}, 'pg.2': { failover_priority: 5 }, 'PG-3': { nofailover: true, nosync: true } },
      { synchronous_mode: true, maximum_lag_on_failover: 33554432, slots: { barman: { type: 'physical' } } },
    );
    const [leader, second, third] = patroni.servers as [TestServer, TestServer, TestServer];
    const move = (server: TestServer, ...more: readonly string[]) =>
      patroni.setUpWords(server === leader ? 'init' : 'join', '--from-patroni', fileOf(server), ...more);
    const run = (server: TestServer, words: readonly string[]) => pgkeeper(words, server.environment);
    await patroni.untilRoles('replica leader sync_standby');
    await context.test('Patroni agrees with the table of requests', () => askPatroni(patroni));
    await patroni.changeConfig({ synchronous_mode: false });
    await until(
      'commits wait for nobody',
      async () => (await patroni.values('show synchronous_standby_names'))[0] === '',
    );
    await patroni.startWriter(leader);
    await leader.query('alter system set max_connections = 40');
    const startsSql = 'select pg_postmaster_start_time()::text';
    const [starts, file] = [await patroni.values(startsSql), readFileSync(fileOf(leader), 'utf8')];

    await context.test(
      'nothing changes without the flag, without consent, or in the wrong order',
      async () => {
        const refusals = [
          [
            leader,
            patroni.adoptionWords(leader),
            /Patroni manages this server.*--from-patroni.*pause --wait/s,
          ],
          [second, patroni.adoptionWords(second), /Patroni manages this server/],
          [leader, move(leader), /Lost:\n {2}- unlimited WAL for the slot barman.*--accept-losses/s],
          [second, move(second), /init --from-patroni on pg-1 first/],
          [second, patroni.setUpWords('init', '--from-patroni', fileOf(second)), /Run this on pg-1/],
        ] as const;
        for (const [server, words, text] of refusals) {
          const { code, err } = await run(server, words);
          assert.deepEqual([code, text.test(err)], [4, true], err);
        }
        assert.notEqual(
          (await run(third, move(third, '--dry-run', '--password-file', '/nonexistent'))).code,
          0,
        );
        const hba = `${third.dataDirectory}/pg_hba.conf`;
        const rules = readFileSync(hba, 'utf8');
        chmodSync(third.dataDirectory, 0o770);
        writeFileSync(hba, `${rules}host all reports all md5\n`);
        const ident = `${third.dataDirectory}/pg_ident.conf`;
        const maps = readFileSync(ident, 'utf8');
        writeFileSync(ident, `${maps}staff ann reports\n`);
        const early = JSON.parse((await run(third, move(third, '--dry-run', '--json'))).out);
        writeFileSync(hba, rules);
        writeFileSync(ident, maps);
        chmodSync(third.dataDirectory, 0o700);
        assert.match(early.warnings.join(), /would not start again: .*invalid permissions/);
        assert.match(early.warnings.join(), /pg_ident\.conf: staff ann reports/);
        assert.match(early.lost.join(), /the master lacks: host all reports/);
        assert.match(early.carriedOver.join('\n'), /pg_keeper\.priority = '0'/);
        chmodSync(leader.dataDirectory, 0o770);
        const planned = await run(leader, move(leader, '--dry-run'));
        chmodSync(leader.dataDirectory, 0o700);
        assert.deepEqual(
          [planned.code, planned.err.match(/not start again: \w+ \w+/g)],
          [0, ['not start again: data directory']],
          planned.err,
        );
        assert.doesNotMatch((await get(patroni.apis.get('pg-1') ?? assert.fail(), '/config')).body, /pause/);
        assert.deepEqual(await leader.query("select from pg_roles where rolname = 'pgkeeper'"), []);
      },
    );

    // Each command is killed once Patroni is gone, and is then repeated.
    for (const server of [leader, second]) {
      const words = move(server, ...(server === leader ? ['--accept-losses'] : []));
      const killed = start(words, server.environment);
      patroni.members.get(server.name)?.once('exit', () => killed.child.kill('SIGKILL'));
      assert.equal(await killed.ended, null, killed.out());
      await patroni.setUp(server, words);
    }
    // Only a move with synchronous_mode pauses failover between the joins.
    assert.deepEqual(await leader.query('select pause from pgkeeper.cluster_plan'), [{ pause: 'off' }]);
    const last = JSON.parse((await patroni.setUp(third, move(third, '--json'))).out);
    assert.deepEqual([last.remaining, last.paused, last.lost], [[], false, []]);
    for (const server of [leader, third])
      assert.equal((await run(server, move(server))).code, 0, 'once more');

    await patroni.untilNoProblem(leader);
    assert.deepEqual(await patroni.values(startsSql), starts);
    assert.equal(readFileSync(fileOf(leader), 'utf8'), file);
    assert.deepEqual(await patroni.otherSlots(), ['barman', 'barman', 'barman']);
    const settings =
      "select concat_ws(' ', current_setting('pg_keeper.priority', true), current_setting('pg_keeper.max_failover_lag'))";
    assert.deepEqual(await patroni.values(settings), ['33554432B', '104 33554432B', '0 33554432B']);
    assert.equal((await patroni.values('show synchronous_standby_names'))[0], '');
    assert.equal((await get(patroni.apis.get('pg-1') ?? assert.fail(), '/primary')).status, 200);
    assert.match(
      (await get(patroni.apis.get('pg-1') ?? assert.fail(), '/metrics')).body,
      /^pgkeeper_.*^patroni_primary\S+ 1/ms,
    );

    assert.equal(await patroni.crash(leader, { mayLoseRows: true }), second);
    // The worker has restarted the old leader. Patroni's options must not override its files any more.
    assert.deepEqual(
      await leader.query(`select setting, source from pg_settings where name = 'max_connections'`),
      [{ setting: '120', source: 'configuration file' }],
    );
  });
});

test('two members need a witness or consent, and can go back to Patroni after a set and a failover', async (context) => {
  if (!hasPatroni()) return skipLoudly(context, 'patroni-13 or etcd is not installed');
  const patroni = new PatroniCluster(installation);
  await patroni.during(async () => {
    await patroni.create({ a: {}, b: {} }, { synchronous_mode: true });
    const [leader, standby] = patroni.servers as [TestServer, TestServer];
    const witness = await patroni.add('witness', {}, false);
    await witness.initialise();
    await witness.start();
    await witness.query("create role voter superuser login password 'vote'");
    await witness.query(
      "copy (select 'host all all all scram-sha-256') to program 'cat > pg_hba.conf'; select pg_reload_conf()",
    );
    await patroni.untilRoles('leader sync_standby');
    await patroni.startWriter(leader);
    const run = (server: TestServer, ...words: readonly string[]) => pgkeeper(words, server.environment);
    await patroni.setUp(
      leader,
      patroni.setUpWords('init', '--from-patroni', fileOf(leader), '--accept-losses'),
    );

    const join = patroni.setUpWords('join', '--from-patroni', fileOf(standby));
    const unagreed = await run(standby, ...join);
    assert.deepEqual([unagreed.code, /etcd's vote.*--witness/.test(unagreed.err)], [4, true], unagreed.err);
    const conninfo = `${witness.conninfo('voter')} password=`;
    assert.match(
      (await run(standby, ...join, '--witness', `${conninfo}wrong`)).err,
      /^pgkeeper: --witness: /,
    );
    assert.equal(patroni.members.get('b')?.signalCode, null);
    await patroni.setUp(standby, [...join, '--witness', `${conninfo}vote`]);
    await patroni.untilNoProblem(leader);
    const set = await run(leader, 'set', 'work_mem=5MB', '-d', leader.conninfo());
    assert.equal(set.code, 0, set.err);
    assert.equal(await patroni.crash(leader), standby);

    await standby.query("create role dba superuser login password 'secret'");
    const config = `${standby.folder}/dba.yml`;
    writeFileSync(config, 'postgresql: {authentication: {superuser: {username: dba, password: secret}}}');
    await standby.query(
      "copy (select 'local all dba scram-sha-256') to program 'cat >> pg_hba.conf'; select pg_reload_conf()",
    );
    const asDba = ['uninstall', '-D', standby.dataDirectory, '-U', 'dba', '--dry-run'];
    assert.deepEqual(
      [(await run(standby, ...asDba)).code, (await run(standby, ...asDba, '--patroni-config', config)).code],
      [3, 0],
    );
    for (const server of [standby, leader]) {
      const { code, err } = await run(server, 'uninstall', '-D', server.dataDirectory, '--yes');
      assert.equal(code, 0, err);
      patroni.start(server.folder, 'patroni-13', 'patroni.yml');
    }
    await patroni.untilRoles('sync_standby leader');
  });
});

test("the move has an answer for every key of Patroni's own schema", (context) => {
  const launcher = spawnSync('sh', ['-c', 'cat "$(command -v patroni-13)"'], { encoding: 'utf8' }).stdout;
  const root = /(\/[^']+)\/launchers\//.exec(launcher)?.[1];
  if (root === undefined) return skipLoudly(context, 'patroni-13 is not installed');
  const script = `import json
from patroni.validator import schema
def keys(v): return {n: keys(w) for k, w in v.items() for n in getattr(k, 'args', [getattr(k, 'name', k)])} if isinstance(v, dict) else 1
print(json.dumps(keys(schema.validator)))`;
  const all = JSON.parse(execFileSync(`${root}/usr/bin/python3`, ['-I', '-c', script], { encoding: 'utf8' }));
  assert.ok('use_pg_rewind' in all.postgresql);
  assert.deepEqual([...unknownFileKeys(all), ...unknownDcsKeys(all.bootstrap.dcs)], []);
});
