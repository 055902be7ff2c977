/** One release on a real kubelet: from the chart of 0.9.0, through routine changes, to the loss of all volumes. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { writesTable } from '../../src/testbed/writer.js';
import { makeCertificates } from '../support/certificates.js';
import { imageName, Kubernetes } from '../support/kubernetes.js';
import { whileWriting } from '../support/kubernetes-client.js';
import { namespace, Release } from '../support/kubernetes-release.js';
import { withLogs } from '../support/safety.js';

let kubernetes: Kubernetes;
let db: Release;

const nodes = ['pgkeeper-0', 'pgkeeper-1', 'pgkeeper-2'];
const auth = { existingSecret: 'passwords' };
const backup = { enabled: true, existingClaim: 'backups' };
const passwords = { postgres: "it's $ecret", pgkeeper: 'a:b\\c d' };

before(async () => {
  kubernetes = await Kubernetes.start();
  await kubernetes.importReleasedImage('0.9.0');
  await kubernetes.addNamespace(namespace);
  await kubernetes.addVolumes(3);
  // With this name, the kubelet's variables for the Services begin with PGKEEPER_.
  db = new Release(kubernetes, 'pgkeeper');
  db.password = passwords.postgres;
  await db.addSharedClaim('backups');
  makeCertificates(kubernetes.box.folder);
});
after(() => kubernetes?.box.stop());

let isIntact = true;

/** Each step builds on the one before it, so the steps after a failure fail at once. */
function step(title: string, body: (context: TestContext) => Promise<void>): void {
  test(title, async (context) => {
    assert.ok(isIntact, 'an earlier step has failed');
    isIntact = false;
    await body(context).catch(async (error: unknown) => {
      throw withLogs(error, await db.logs());
    });
    isIntact = true;
  });
}

const eventually = (what: string, isTrue: () => Promise<unknown>): Promise<unknown> =>
  until(what, isTrue, 120_000, 2000);
const untilLogged = (node: string, pattern: RegExp): Promise<unknown> =>
  eventually(`${node} logs ${pattern}`, async () =>
    pattern.test(await db.kubectl('logs', node, '--all-containers')),
  );
const check = (): Promise<string> => db.exec(db.node(0), 'sh', '-c', 'pgkeeper check 2>&1 || true');

/** Each value ends with a line break, as it does after `kubectl create secret --from-file`. */
function storePasswords(byRole: Partial<typeof passwords>): Promise<void> {
  const entries = Object.entries(byRole).map(([role, password]) => [`${role}-password`, `${password}\n`]);
  return db.storeSecret(auth.existingSecret, Object.fromEntries(entries));
}

function storeCertificate(hosts: readonly string[]): Promise<void> {
  const { folder } = kubernetes.box;
  const request =
    'req -x509 -key server.key -CA ca.crt -CAkey ca.key -days 2 -subj /CN=db -out tls.crt -addext';
  execFileSync('openssl', [...request.split(' '), `subjectAltName=${hosts.map((host) => `DNS:${host}`)}`], {
    cwd: folder,
    stdio: 'pipe',
  });
  const text = (name: string): string => readFileSync(join(folder, name), 'utf8');
  return db.storeSecret('tls', {
    'tls.crt': text('tls.crt'),
    'tls.key': text('server.key'),
    'ca.crt': text('ca.crt'),
  });
}

async function untilBackedUp(since: number): Promise<void> {
  await eventually('the metrics have a new backup', async () => {
    const metrics = await kubernetes.get(
      `http://${await db.address(await db.master())}:8008/metrics`,
      await db.httpToken(),
    );
    return Number(/^pgkeeper_last_backup_time_seconds\S* (\S+)/m.exec(metrics)?.[1]) >= since / 1000;
  });
}

step('a Secret that lacks a key is refused, and nothing is installed', async () => {
  for (const [present, missing] of [
    ['postgres', 'pgkeeper'],
    ['pgkeeper', 'postgres'],
  ] as const) {
    await storePasswords({ [present]: passwords[present] });
    const { status, stderr } = await db.tryHelm('install', { auth });
    assert.equal(status, 1);
    assert.match(stderr, new RegExp(`The Secret passwords .* has no key ${missing}-password`));
  }
  assert.equal(await db.kubectl('get', 'statefulset', db.name, '--ignore-not-found'), '');
  // A restore takes the password of postgres from the backup.
  const values = { auth, backup, restore: { stanza: db.name } };
  const { status, stderr } = await new Release(kubernetes, 'trial').tryHelm(
    'install',
    values,
    '--dry-run=server',
  );
  assert.equal(status, 0, stderr);
});

step(
  'a release of 0.9.0 takes this version with its old values, and gets the new SQL objects and grants',
  async (context) => {
    await storePasswords(passwords);
    await storeCertificate([db.name]);
    await db.installReleased('0.9.0', { auth, backup, tls: { existingSecret: 'tls' } });
    await untilLogged(db.node(0), /The full backup is complete/);
    const facts = `select pgkeeper.version(), has_function_privilege('pgkeeper', 'pg_switch_wal()', 'execute'),
    coalesce(datacl::text like '%pgkeeper=%c%', false) from pg_database where datname = 'postgres'`;
    assert.equal(await db.sql(facts), '0.9.0|t|t');

    await whileWriting(context, db, () => db.reuseValues());
    await eventually(
      'the objects and grants are new',
      async () => (await db.sql(facts)) === `${imageName().split(':')[1]}|t|t`,
    );
    await untilBackedUp(1);
    assert.doesNotMatch(await db.exec(db.node(0), 'pgkeeper', 'check'), /is ignored/);
    assert.equal(await db.kubectl('get', 'secrets', '-l', 'app.kubernetes.io/instance', '-o', 'name'), '');
  },
);

step('a client rule is applied beside a bad setting, which check shows', async () => {
  await db.reuseValues(
    'settings.work_mem=much',
    'hba={local all all scram-sha-256,host template1 all all reject}',
  );
  await eventually('the rule is in force', async () =>
    /rejects connection/.test(await db.sql('select', 'dbname=template1').catch(String)),
  );
  await eventually('check shows the setting', async () => /work_mem/.test(await check()));
});

step('the commands of the notes work', async () => {
  const notes = await db.reuseValues('settings.work_mem=8MB', 'settings.archive_timeout=15s');
  await eventually('check shows no setting', async () => !/work_mem/.test(await check()));
  const commands = (notes.match(/kubectl .*/g) ?? []).filter((command) => !command.includes('port-forward'));
  assert.equal(commands.length, 4);
  const output = await kubernetes.box.output('sh', ['-ec', commands.join('\n')]);
  assert.match(output, /^it's \$ecret\n.*pgkeeper-2.*full backup/s);
  const forward = kubernetes.box.daemon(
    'forward',
    'kubectl',
    /kubectl (.*port-forward.*)/.exec(notes)?.[1]?.split(' ') ?? [],
  );
  await eventually('the dashboard answers', async () =>
    /<html/.test(await kubernetes.get(/http:\S+/.exec(notes)?.[0] ?? '')),
  );
  await forward.signal('SIGTERM');
});

step('all pods are replaced between the change of the Secret and that of the role', async (context) => {
  await storePasswords({ ...passwords, pgkeeper: 'second' });
  await whileWriting(context, db, () => db.reuseValues('tls.verifyNodes=true', 'createCluster=false'));
  await db.sql("alter role pgkeeper password 'second'");
  await db.untilWhole();
});

step('the nodes verify each other once the certificate names them all', async (context) => {
  const verified = "select count(*) from pgkeeper.node_info where conninfo like '%verify-full%'";
  await eventually('check names the hosts', async () =>
    /lacks the host names pgkeeper-0/.test(await check()),
  );
  assert.equal(await db.sql(verified), '0');
  await whileWriting(context, db, async () => {
    await storeCertificate([db.name, ...nodes]);
    await eventually('all conninfos verify', async () => (await db.sql(verified)) === '3');
  });
});

step('the role changes before the Secret, and a node without data still joins', async (context) => {
  await whileWriting(context, db, async () => {
    await db.sql("alter role pgkeeper password 'third'");
    await db.deleteVolume(db.node((await db.master()) === db.node(1) ? 2 : 1));
    await storePasswords({ ...passwords, pgkeeper: 'third' });
  });
});

step('after the loss of all volumes, an upgrade restores every row into the same release', async () => {
  const count = `select count(*) from ${writesTable}`;
  const rows = await db.sql(count);
  const segment = await db.sql('select pg_walfile_name(pg_current_wal_lsn())');
  await eventually('archive_timeout ends the segment', () =>
    db.sql(`select 1 from pg_stat_archiver where last_archived_wal >= '${segment}'`).then(Boolean),
  );
  await db.deleteAllVolumes();
  for (const node of nodes) await untilLogged(node, /--no-create forbids a new cluster.*createCluster=true/);
  const restore = ['restore.stanza=pgkeeper', 'backup.stanza=pgkeeper'];
  await assert.rejects(db.reuseValues(...restore), /refused: createCluster=false forbids the restore/);
  await db.reuseValues(...restore, 'createCluster=true');
  await db.untilWhole();
  assert.equal(await db.sql(count), rows);
  await db.kubectl('exec', await db.master(), '--', 'pgkeeper', 'backup', 'now');
});

step(
  'empty nodes wait beside a repository with their cluster, until an upgrade names a new stanza',
  async () => {
    await db.reuseValues('restore.stanza=');
    await db.deleteAllVolumes();
    await untilLogged(db.node(0), /restore\.stanza.*backup\.stanza/);
    for (const node of nodes) {
      await untilLogged(node, /waiting/);
      await assert.rejects(db.sql('select', `host=${await db.address(node)}`), /has no data/);
    }
    const since = Date.now();
    await db.reuseValues('backup.stanza=second', 'startEmpty=second');
    await db.untilWhole();
    assert.equal(await db.sql("select count(*) from pg_tables where schemaname = 'public'"), '0');
    await untilBackedUp(since);
  },
);
