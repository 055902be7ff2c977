/** The first start of `pgkeeper run`: the official image's variables and scripts, and what the nodes log. */
import assert from 'node:assert/strict';
import { chmodSync, existsSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { gzipSync } from 'node:zlib';
import { isVacant } from '../../../src/host/machine/new-server.js';
import { withClient } from '../../../src/postgres/client/connect.js';
import { fallbackLogFiles } from '../../../src/process/log-file.js';
import { freshFolder } from '../../../src/testbed/owned-folder.js';
import { RunCluster } from '../../support/run-cluster.js';

const cluster = new RunCluster();
before(() => cluster.prepare());
after(() => cluster.remove());

let folders = 0;
function scriptFolder(scripts: Readonly<Record<string, string | Buffer>>): string {
  const folder = freshFolder(cluster.folder, `scripts-${++folders}`);
  for (const [name, text] of Object.entries(scripts))
    writeFileSync(join(folder, name), text, { mode: 0o644 });
  return folder;
}

async function assertRefused(variables: Record<string, string>, message: RegExp): Promise<void> {
  const [n1] = cluster.nodes;
  const ended = n1.start({ PGKEEPER_PEERS: n1.address, ...variables });
  await n1.shows(message);
  assert.notEqual(await ended, 0);
  assert.ok(isVacant(n1.server.data));
}

cluster.step('what cannot hold is refused by name, and leaves no cluster', async () => {
  await assertRefused({ POSTGRES_INITDB_WALDIR: '/elsewhere' }, /POSTGRES_INITDB_WALDIR is not supported/);
  const { data } = cluster.nodes[0].server;
  for (const [script, message] of [
    [`echo 'work_mem = 1MB' >>${data}/postgresql.conf`, /Write to "\$PGDATA\/postgresql.conf"/],
    [`psql -c 'alter system set hot_standby = off'`, /not usable: .*hot_standby/],
    [`echo 'host all all all trsut' >>"$PGDATA/pg_hba.conf"`, /not usable: pg_hba.conf: line \d+/],
    [
      `psql -Atc "select 'create role ' || current_database()" | "\${psql[@]}" | cat`,
      /script .*1\.sh: exit code 3.*use ALTER ROLE/,
    ],
  ] as const)
    await assertRefused(
      { PGKEEPER_INIT_SCRIPTS: scriptFolder({ '1.sh': script }), POSTGRES_DB: 'shop' },
      message,
    );
});

const insert = (text: string): string => `insert into seen (what) values ('${text}')`;
const scripts = {
  '.hidden.sql': 'mistake',
  '1-array.sh': `"\${psql[@]}" <<<'create database extra; create table seen (id serial, what text)'
    "\${psql[@]}" --dbname=extra <<<'create table in_extra ()'
    file_env SECRET; file_env POSTGRES_PASSWORD
    note() { docker_process_sql -c "${insert('$1')}"; }
    set -u; f=changed; IFS=,; cd /`,
  '2-same-shell.sh': `note "$(psql -Atc 'select current_database()')"; return 0; false`,
  '3-executable.sh': `#!/bin/sh\npsql -d "$POSTGRES_DB" -c "${insert('$SECRET')}"`,
  // Each stop waits first, because a backend that has not exited after its psql would log FATAL.
  '4-files.sh': `echo "#shared_preload_libraries = ''" >>"$PGDATA/postgresql.conf"
    sed -i "0,/^#shared_preload_libraries.*/s//shared_preload_libraries = 'pg_stat_statements'/" "$PGDATA/postgresql.conf"
    sleep 1; pg_ctl -s -o "-c listen_addresses=''" restart
    note "$("\${psql[@]}" -Atc 'show shared_preload_libraries')"
    sleep 1; pg_ctl -s stop; pg_ctl -s start
    note "$("\${psql[@]}" -Atc 'show listen_addresses')"
    sleep 1; docker_temp_server_stop; docker_temp_server_start postgres -c 'application_name=two words'
    echo 'work_mem = 7MB' >"$PGDATA/more.conf"
    printf '%s\\n' "include '$PGDATA/more.conf'" 'port = 1' 'max_wal_senders = 15' \\
      'shared_preload_libraries = pg_stat_statements' >"$PGDATA/postgresql.conf"
    printf '%s\\n' 'local all all peer' 'host all app all scram-sha-256' >"$PGDATA/pg_hba.conf"
    exit 0`,
  '5-packed.sql.gz': gzipSync(insert('packed')),
  README: 'ignored',
};

cluster.step('the scripts share one shell, and may restart the server and replace its files', async () => {
  const folder = scriptFolder(scripts);
  chmodSync(join(folder, '3-executable.sh'), 0o755);
  for (const node of cluster.nodes)
    void node.start({
      ...{ PGKEEPER_INIT_SCRIPTS: folder, POSTGRES_USER: 'app', POSTGRES_DB: 'orders' },
      POSTGRES_PASSWORD_FILE: cluster.file('app', 'word\n'),
      POSTGRES_INITDB_ARGS: '--auth=scram-sha-256',
      SECRET_FILE: cluster.file('exported', 'exported\n'),
    });
  await cluster.nodes[0].shows(/register n1|failed/);
  assert.doesNotMatch(cluster.nodes[0].lastLog, /failed/);
  await cluster.inService();
  const { host, port } = cluster.nodes[2];
  const { rows } = await withClient(
    `host=${host} port=${port} user=app password=word dbname=orders`,
    { applicationName: 'test', connectTimeoutMs: 30_000 },
    (client) =>
      client.query(`select array(select what from public.seen order by id) as seen, current_setting('work_mem') as memory,
        current_setting('max_wal_senders') as senders, current_setting('shared_preload_libraries') ~ 'pg_stat_st' as loads`),
  );
  const seen = ['orders', 'exported', 'pg_stat_statements', '', 'packed'];
  assert.deepEqual(rows, [{ seen, memory: '7MB', senders: '15', loads: true }]);
});

cluster.step('a healthy first start prints no alarm', async () => {
  for (const node of cluster.nodes.slice(1)) await node.shows(/shutdown requested.*started streaming/s);
  for (const { lastLog } of cluster.nodes) assert.equal(lastLog.match(/.*\b(WARN|ERROR|FATAL).*/g), null);
});

cluster.step('a flood loses no line of the log, and neither does a kill', async () => {
  const [, , node] = cluster.nodes;
  const count = 60_000;
  await node.server.query(`set log_min_error_statement = panic; do $$ begin for i in 1..${count} loop raise log 'line %.', i;
    if i % 100 = 0 then perform pg_sleep(0.002); end if; end loop; end $$`);
  await node.shows(new RegExp(`line ${count}\\.`));
  assert.equal(node.lastLog.match(/line \d+\./g)?.length, count);
  await node.server.query(`do $$ begin raise warning 'last %', 'words'; end $$`);
  await node.kill();
  const [usual, followed] = fallbackLogFiles(node.server.data);
  assert.ok(!existsSync(usual));
  // A variable that an empty node refuses does not stop one that has data.
  void node.start({ POSTGRES_INITDB_WALDIR: '/elsewhere' });
  await node.shows(/ready to accept read-only/);
  assert.match(node.log, /WARNING: {2}last words/);
  assert.ok(statSync(followed).blocks * 512 < 2 ** 21);
});
