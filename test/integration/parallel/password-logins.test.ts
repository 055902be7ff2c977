/** `pgkeeper password` with logins that bypass the password file, and with servers that keep a change open. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import pg from 'pg';
import { changePassword } from '../../../src/cli/commands/password/role.js';
import { withKeywords } from '../../../src/core/formats/conninfo.js';
import { isVerifierOf } from '../../../src/postgres/client/new-password.js';
import { isAmbiguousPassword } from '../../../src/postgres/client/saslprep.js';
import { tryLogin } from '../../../src/process/password-change.js';
import { passwordInFile } from '../../../src/terminal/given-password.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { InstalledCluster } from '../../support/installed-cluster.js';
import { newPasswordFile, preparePassword, untilPasswordIs } from '../../support/password-change.js';
import { installation } from '../../support/setup-host.js';
import { Witness } from '../../support/witness.js';

const cluster = new InstalledCluster({ nodes: 2, installation, program, syncNames: 'ANY 1 (*)' });
const next = 'soft\u00adhyphen';
const ambiguous = 'a\u00a0\u{1f600}';
let n1: TestNode;
let n2: TestNode;
let witness: Witness;
let old = '';

const valueOn = async ({ server }: TestNode, sql: string): Promise<string> =>
  String(Object.values((await server.query(sql))[0] ?? {})[0]);
const verifierOf = (role: string) =>
  valueOn(n1, `select rolpassword from pg_authid where rolname = '${role}'`);

async function setUpstream(node: TestNode, conninfo: string): Promise<void> {
  await node.server.query(`alter system set primary_conninfo = ${pg.escapeLiteral(conninfo)}`);
  await node.server.query('select pg_reload_conf()');
  await until('it is in effect', async () => (await valueOn(node, 'show primary_conninfo')) === conninfo);
}

async function refusal(): Promise<string> {
  const { code, text } = await cluster.attempt(n1, 'password', 'apply');
  assert.equal(code, 4, text);
  assert.ok(!text.includes(old));
  assert.ok(isVerifierOf(await verifierOf('pgkeeper'), old));
  return text;
}

before(async () => {
  await cluster.create();
  [n1, n2] = [cluster.node('n1'), cluster.node('n2')];
  old = passwordInFile(cluster.passfile);
  witness = await Witness.create();
});

after(() => Promise.all([cluster.remove(), witness?.remove()]));

cluster.step(
  'a verifier is the one that PostgreSQL makes, and prepare refuses an ambiguous password',
  async () => {
    await witness.server.query('create role sample login');
    const rules = join(witness.server.dataDirectory, 'pg_hba.conf');
    writeFileSync(rules, `host all sample,pgkeeper all scram-sha-256\n${readFileSync(rules, 'utf8')}`);
    await witness.server.restart();
    const samples = [
      next,
      ambiguous,
      'e\u0301',
      '\uff21\u3000b',
      'a\u200bb',
      '\u{1f600}',
      '\u00ad',
      'a\u1d2c',
      'a\u0340',
      'a\u05d0\u00a0',
      '\u05d0\u00a0\u05d1',
    ];
    for (const password of samples) {
      await witness.server.query(`alter role sample password ${pg.escapeLiteral(password)}`);
      const [row] = await witness.server.query<{ rolpassword: string }>(
        `select rolpassword from pg_authid where rolname = 'sample'`,
      );
      assert.ok(isVerifierOf(row?.rolpassword ?? '', password), encodeURI(password));
      assert.equal(
        await tryLogin(witness.server.conninfo('sample'), password),
        !isAmbiguousPassword(password),
        encodeURI(password),
      );
    }
    await assert.rejects(preparePassword(cluster, n1, ambiguous), {
      code: 2,
      message: /hash in different ways/,
    });
  },
);

cluster.step('prepare keeps an earlier password that it cannot show to be unused', async () => {
  const rules = join(n2.server.dataDirectory, 'pg_hba.conf');
  const text = readFileSync(rules, 'utf8');
  await preparePassword(cluster, n2, 'earlier');
  writeFileSync(rules, `local all pgkeeper reject\nhost all pgkeeper all reject\n${text}`);
  n2.server.signalPostmaster('SIGHUP');
  try {
    await assert.rejects(preparePassword(cluster, n2, 'later'), { code: 4, message: /may be in use/ });
    assert.equal(readFileSync(`${cluster.passfile}.next`, 'utf8'), `earlier\n${old}\n`);
  } finally {
    writeFileSync(rules, text);
    n2.server.signalPostmaster('SIGHUP');
  }
  await preparePassword(cluster, n2, old);
  await untilPasswordIs(cluster, old);
});

cluster.step('only a rejection of the new password rolls the role back', async () => {
  const [client, login] = [await witness.server.connect(), witness.server.conninfo('sample')];
  try {
    await changePassword(client, 'sample', 'kept', [withKeywords(login, { dbname: 'missing' })]);
    await assert.rejects(changePassword(client, 'sample', ambiguous, [login]), /has the old one again/);
    assert.equal(await tryLogin(login, 'kept'), true);
  } finally {
    await client.end();
  }
});

cluster.step(
  'apply refuses while a conninfo bypasses the file, and its statements correct that',
  async () => {
    await preparePassword(cluster, n1, next);
    await cluster.untilPrinted(n1, 'status', /a password change is open/);
    await setUpstream(n1, `postgresql://pgkeeper:${old}@${n2.server.host}:${n2.server.port}`);
    await setUpstream(
      n2,
      withKeywords(await valueOn(n2, 'show primary_conninfo'), { password: old, passfile: null }),
    );
    await n1.server.query(
      `update pgkeeper.node_info set conninfo = conninfo || ' password=${old}' where name = 'n2'`,
    );
    await cluster.untilPrinted(n1, 'check', /its registered conninfo bypasses/);
    const fixes = [...(await refusal()).matchAll(/as a superuser on ([\w ]+): (.*?');/g)];
    assert.deepEqual(
      fixes.map(([, where]) => where),
      ['n1', 'n2', 'the master'],
    );
    for (const [, where, sql = ''] of fixes) {
      const { server } = where === 'n2' ? n2 : n1;
      await server.query(sql);
      await server.query('select pg_reload_conf()');
    }
  },
);

cluster.step("apply refuses the old password in a worker's settings, and another password file", async () => {
  const upstream = await valueOn(n1, 'show primary_conninfo');
  await setUpstream(n1, withKeywords(upstream, { passfile: join(cluster.folder, 'other') }));
  await n2.worker.stop();
  n2.worker.start([], {
    PGPASSWORD: old,
    PGKEEPER_CONNINFO: withKeywords(n2.server.conninfo('pgkeeper'), {
      passfile: cluster.passfile,
      password: old,
    }),
  });
  assert.match(
    await refusal(),
    /n1 would keep[^;]*primary_conninfo.*n2 would keep[^;]*worker's conninfo.*n2 would keep[^;]*PGPASSWORD/,
  );
  await setUpstream(n1, upstream);
  await n2.worker.stop();
  n2.worker.start();
  await cluster.untilSettled('n1');
});

cluster.step('apply refuses during a copy, whose host has only the old password', async () => {
  const args = ['-d', n1.server.conninfo('pgkeeper'), '-D', '-', '-Ft', '-Xnone', '-cfast', '--max-rate=32k'];
  const copy = spawn(join(installation.binDirectory, 'pg_basebackup'), args, {
    env: { PGPASSWORD: old },
    stdio: 'ignore',
  });
  const copies = () => valueOn(n1, 'select count(*) from pg_stat_progress_basebackup');
  try {
    await until('the copy runs', async () => (await copies()) === '1');
    assert.match(await refusal(), /is being copied/);
  } finally {
    copy.kill();
  }
  await until('the copy has ended', async () => (await copies()) === '0');
});

cluster.step(
  'apply and status name a delayed replica and a witness, and join waits for the witness',
  async () => {
    await cluster.join('r1', n1, '--replica', '--delay', '1h');
    await witness.server.query(
      `create role pgkeeper login password '${old}' in role pg_monitor; grant create on database postgres to pgkeeper`,
    );
    await cluster.run(
      n1,
      'add-witness',
      'w',
      withKeywords(witness.server.conninfo('pgkeeper'), { passfile: cluster.passfile }),
    );
    // The second run finds the role changed.
    for (const _ of [1, 2]) {
      const output = await cluster.run(n1, 'password', 'apply', '--timeout', '6s', '--json');
      assert.deepEqual(JSON.parse(output).waiting, ['w', 'r1']);
    }
    await cluster.untilPrinted(
      n1,
      'status',
      /w keeps the password change open.*r1 keeps the password change open/,
    );
    await assert.rejects(preparePassword(cluster, n1, old), /has not reached every server/);
    await preparePassword(cluster, n1, next);
    await assert.rejects(cluster.join('early', n1, '--password-file', newPasswordFile(cluster)), {
      code: 4,
      message: /does not work on w yet/,
    });
    await witness.server.query(`alter role pgkeeper password '${next}'`);
  },
);

cluster.step('join and rebuild work while the replica keeps the change open', async () => {
  assert.match(readFileSync(cluster.passfile, 'utf8'), new RegExp(`^\\*:\\*:\\*:pgkeeper:${next}$`, 'm'));
  await cluster.join('n3', n1, '--password-file', newPasswordFile(cluster));
  await cluster.untilSettled('n1');
  // A new standby connects once more to use its slot, and confirms no commit meanwhile.
  const bySlot = `select from pg_stat_replication r join pg_replication_slots s on s.active_pid = r.pid
    where r.application_name = 'n3' and r.state = 'streaming'`;
  await until('n3 streams through its slot', async () => (await n1.server.poll(bySlot)).length > 0);
  await cluster.run(n1, 'rebuild', 'n2', '--yes');
  await cluster.untilPrinted(n1, 'status', /r1 keeps the password change open/);
  await cluster.run(n1, 'rebuild', 'r1', '--yes');
  await untilPasswordIs(cluster, next);
});
