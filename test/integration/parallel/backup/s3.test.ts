/** `backup setup` on a real S3 server: through a failover and the loss of all hosts to a cluster that archives again. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { defaultRetention, retentionRecord } from '../../../../src/backup/setup/config-text.js';
import { findLocalHost } from '../../../../src/backup/setup/local-host.js';
import { PgBackRest } from '../../../../src/backup/setup/pgbackrest.js';
import { RemoteRepository } from '../../../../src/backup/setup/remote-repository.js';
import { cloneCommand } from '../../../../src/backup/setup/settings.js';
import { retentionName } from '../../../../src/process/archive/records.js';
import { runShell } from '../../../../src/process/run-command.js';
import { until } from '../../../../src/testbed/until.js';
import { shellWord } from '../../../../src/text/shell-word.js';
import {
  createServer,
  etc,
  fails,
  fileOf,
  installPackages,
  packageFile,
  startWorker,
  textOf,
} from '../../../support/backup-hosts.js';
import { environment, type Outcome, program } from '../../../support/command-line.js';
import { LoopbackCluster, succeeds } from '../../../support/loopback-cluster.js';
import { pgBackRestRelease, whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { S3Server, whyNoS3Server } from '../../../support/s3-server.js';
import { SetupHost } from '../../../support/setup-host.js';

describe('backups on S3', { concurrency: false, skip: whyNoPgBackRest() || whyNoS3Server() }, () => {
  const cluster = new LoopbackCluster();
  const { n1, n2, n3, folder } = cluster;
  const restored = new SetupHost(folder, 'r1');
  const [s3, otherS3] = [new S3Server(folder), new S3Server(folder, 'other-s3')];
  const thirdS3 = new S3Server(folder, 'third-s3');
  const url = `s3://${s3.bucket}/shop`;
  const passphrase = `it's a $ecret\\#1 = ü`;
  const hidden = [s3.key, s3.secret, passphrase];
  const pgkeeper = `${shellWord(process.execPath)} ${shellWord(program)}`;
  const oneBackup = ['repo1-retention-full-type=count', 'repo1-retention-full=1'];
  const knowsDots = pgBackRestRelease() >= 58;
  let printed = '';
  let master = n1;

  before(() => Promise.all([s3.start(), otherS3.start()]));
  after(async () => {
    for (const host of [...cluster.hosts, restored]) await host.killWorker();
    await Promise.all([s3.stop(), otherS3.stop(), thirdS3.stop(), restored.remove()]);
    await cluster.remove();
  });

  /** As an editor on Windows saves it. */
  function secrets(changes: Readonly<Record<string, string>> = {}): string[] {
    const options = { 's3-key': s3.key, 's3-key-secret': s3.secret, 'cipher-pass': passphrase, ...changes };
    const lines = Object.entries(options).map(([name, value]) => ` repo1-${name} = ${value} `);
    const path = join(folder, 'secrets');
    writeFileSync(path, `\ufeff${['# ours', '[global]', ...lines].join('\r\n')}`, { mode: 0o600 });
    return ['--secrets-file', path];
  }

  const place = ({ endpoint, region, caFile } = s3): string[] => [
    ...['--repository', url, '--s3-endpoint', endpoint, '--s3-region', region, '--s3-ca-file', caFile],
  ];

  async function setUp(host: SetupHost, ...args: string[]): Promise<Outcome> {
    const outcome = await host.run(['backup', 'setup', '-D', etc(host), ...args]);
    printed += outcome.out + outcome.err;
    return outcome;
  }

  const reportOf = async (outcome: Promise<Outcome>) => JSON.parse((await succeeds(outcome)).out);

  async function paste(line: string, variables = {}): Promise<Outcome> {
    const options = {
      timeoutMs: 180_000,
      environment: { ...environment(), ...variables } as Record<string, string>,
    };
    const { exitCode, output } = await runShell(`pgkeeper() { ${pgkeeper} "$@"; }\n${line}`, options);
    printed += output;
    return { code: exitCode, out: '', err: output };
  }

  /** Types each answer at a prompt. */
  function onTerminal(host: SetupHost, answers: readonly string[]): Promise<Outcome> {
    const words = ['backup', 'setup', '-D', etc(host), ...place()].map(shellWord).join(' ');
    const child = spawn('script', ['-qec', `${pgkeeper} ${words}`, '/dev/null'], { env: environment() });
    let [err, typed] = ['', 0];
    child.stdout.on('data', (chunk) => {
      err += chunk;
      if (/(\(repo1-[\w-]+\)|again): $/.test(err)) child.stdin.write(`${answers[typed++]}\r`);
    });
    return new Promise((resolve) =>
      child.on('close', (code) => {
        printed += err;
        resolve({ code, out: '', err });
      }),
    );
  }

  async function untilArchived(host: SetupHost): Promise<void> {
    const [{ name }] = await host.query('select pg_walfile_name(pg_switch_wal() - 1) as name');
    await until(
      `${name} is archived`,
      async () => s3.objects().some((one) => one.startsWith(`${name}-`)),
      60_000,
    );
  }

  cluster.step('three nodes run', async () => {
    for (const host of cluster.hosts) await installPackages(cluster, host);
    await createServer(cluster, n1);
    await succeeds(cluster.init('-D', etc(n1), '--restart'));
    startWorker(n1);
    for (const host of [n2, n3]) {
      await succeeds(cluster.join(host, '-D', etc(host)));
      startWorker(host);
    }
    await cluster.untilWhole();
  });

  cluster.step('each mistake gives its cause, and changes nothing', async () => {
    const tryWith = (...more: string[]): Promise<Outcome> => setUp(n1, ...place(), ...secrets(), ...more);
    await Promise.all([
      fails(tryWith('--s3-endpoint', 'https://127.0.0.1:1'), 4, /Connection refused/),
      fails(tryWith('--s3-ca-file', otherS3.caFile), 4, /unable to verify certificate.*--s3-ca-file/s),
      fails(tryWith('--repository', 's3://missing/shop'), 4, /404.*NoSuchBucket.*create the bucket/s),
      fails(
        tryWith('--repository', 's3://with.dot/shop'),
        knowsDots ? 4 : 1,
        knowsDots ? /NoSuchBucket/ : /needs pgBackRest 2.58/,
      ),
      fails(tryWith('--s3-endpoint', s3.endpoint.replace('https', 'http')), 4, /cannot read|TLS proxy/),
    ]);
    await fails(
      setUp(n1, ...place(), ...secrets({ 's3-key-secret': 'wrong' })),
      4,
      /403.*SignatureDoesNotMatch/,
    );
    await fails(
      setUp(n1, ...place(), ...secrets({ 's3-keys': 'x' })),
      2,
      /does not know the option repo1-s3-keys/,
    );
    await fails(
      setUp(n1, ...place(), ...secrets({ 'cipher-pass': 'abc  # in the safe' })),
      2,
      /has a comment/,
    );
    await fails(setUp(n1, ...place()), 2, /no terminal.*--secrets-file/s);
    await fails(onTerminal(n1, [...hidden, 'a typing error']), 2, /the two passphrases differ/);
    await succeeds(tryWith('--dry-run'));
    assert.deepEqual([textOf(n1), s3.objects()], [packageFile, []]);
  });

  cluster.step('a pgBackRest that does not know the version of the server is refused', async () => {
    const tried = new PgBackRest(findLocalHost(etc(n1))).refuseOlderThan(19);
    if (pgBackRestRelease() >= 59) await tried;
    else await assert.rejects(tried, /pgBackRest 2\.\d+\S* does not support PostgreSQL 19/);
  });

  cluster.step(
    'two hosts at once make one stanza, beside the retention that 0.9.0 has recorded',
    async () => {
      mkdirSync(join(thirdS3.objectFolder, 'shop'), { recursive: true });
      writeFileSync(join(thirdS3.objectFolder, 'shop', retentionName), retentionRecord(oneBackup));
      await thirdS3.start();
      const flags = [...place(thirdS3), ...secrets()];
      await Promise.all([n1, n2].map((host) => succeeds(setUp(host, ...flags))));
      assert.deepEqual((await reportOf(setUp(n1, '--json'))).waitingFor, ['n3']);
      const tool = new PgBackRest(findLocalHost(etc(n1)));
      const store = await RemoteRepository.open(url, tool, await tool.readState());
      assert.deepEqual(await store.readRetention(), oneBackup);
      await store.recordRetention(defaultRetention);
      const again = await RemoteRepository.open(url, tool, await tool.readState());
      assert.deepEqual(await again.readRetention(), defaultRetention);
      for (const host of [n1, n2]) writeFileSync(fileOf(host), packageFile);
    },
  );

  cluster.step('the hosts need one passphrase and one storage', async () => {
    const first = await succeeds(
      setUp(n1, ...place(), ...secrets({ 'retention-full-type': 'count', 'retention-full': '1' })),
    );
    assert.match(first.err, /Keep a copy of the passphrase .* away from these hosts/);
    const { uid, mode } = statSync(fileOf(n1));
    assert.deepEqual([uid, mode & 0o777], [statSync(n1.data).uid, 0o600]);
    const objects = s3.objects();
    assert.deepEqual(readdirSync(join(s3.objectFolder, 'shop/archive')), ['main']);
    await fails(
      setUp(n2, ...place(), ...secrets({ 'cipher-pass': 'other' })),
      4,
      /cannot be decrypted.*quotes or a comment/s,
    );
    await fails(setUp(n2, ...place(otherS3), ...secrets()), 4, /do not share the repository/);
    assert.deepEqual([textOf(n2), s3.objects(), otherS3.objects()], [packageFile, objects, []]);
    assert.match((await succeeds(onTerminal(n2, hidden))).err, /Still to run on n3: /);
    const line = /Still to run on n2, n3: (.*)/.exec(first.out)?.[1];
    const isRestartable = async (): Promise<boolean> =>
      (await cluster.run(n1, 'restart', '--dry-run')).code === 0;
    await until('a restart is possible', isRestartable, 90_000, 1000);
    const last = await succeeds(paste(`${line} --restart -D ${etc(n3)}`));
    assert.match(last.err, /Archiving and backups are on: \w+ has reached s3:\/\/backups\/shop/);
    master = await cluster.untilWhole();
    await succeeds(cluster.run(master, 'set', 'pg_keeper.restore_test_every=off'));
    const { state, changes, retention } = await reportOf(setUp(n1, '--json'));
    assert.deepEqual([state, changes, retention], ['on', [], oneBackup]);
    const text = textOf(n2);
    await fails(setUp(n2, ...place(), ...secrets({ 'cipher-pass': 'other' })), 4, /cannot be decrypted/);
    assert.equal(textOf(n2), text);
    await fails(setUp(n2, ...secrets({ 's3-key-secret': 'wrong' })), 4, /403.*SignatureDoesNotMatch/);
    const longer = await reportOf(setUp(n2, ...secrets({ 'retention-full': '3' }), '--dry-run', '--json'));
    assert.deepEqual(longer.retention, [oneBackup[0], 'repo1-retention-full=3']);
    assert.match(
      readFileSync(join(s3.objectFolder, 'shop/archive/main/archive.info'), 'latin1'),
      /^Salted__/,
    );
  });

  cluster.step('after a failover, the new master takes backups and expires the old ones', async () => {
    await master.query('create table orders as select 1 as id');
    await succeeds(cluster.run(master, 'backup', 'now'));
    const fulls = (): string[] =>
      readdirSync(join(s3.objectFolder, 'shop/backup/main'), { recursive: true, encoding: 'utf8' }).filter(
        (name) => /^[\d-]+F\/backup\.manifest$/.test(name),
      );
    const [old] = fulls();
    await master.switchOff();
    const others = cluster.hosts.filter((host) => host !== master);
    master = await until(
      'a new master takes a write',
      async () => {
        for (const host of others)
          if (await host.query('create table if not exists alive ()').catch(() => null)) return host;
        return null;
      },
      90_000,
    );
    await succeeds(cluster.run(master, 'backup', 'now', '--full'));
    assert.deepEqual([typeof old, fulls().length, fulls().includes(old ?? '')], ['string', 1, false]);
    await master.query('insert into orders values (2)');
    await untilArchived(master);
    printed += JSON.stringify(await master.query('table pg_file_settings'));
  });

  cluster.step('after the loss of all hosts, the printed line archives again', async () => {
    for (const host of cluster.hosts) await host.switchOff();
    await installPackages(cluster, restored);
    const { state, retention } = await reportOf(setUp(restored, ...place(), ...secrets(), '--json'));
    assert.deepEqual([state, retention], ['no-node', oneBackup]);
    const passfile = join(folder, 'new-pgpass');
    const node = ['-D', etc(restored), '--host', '127.0.0.1', '--passfile', passfile];
    const { err } = await succeeds(restored.setUp('init', ...node, '--from-backup', cloneCommand));
    printed += err;
    assert.deepEqual(await restored.query('table orders order by id'), [{ id: 1 }, { id: 2 }]);
    startWorker(restored);
    const login = `host=127.0.0.1 port=${cluster.portOf(restored)} dbname=postgres user=pgkeeper passfile=${passfile}`;
    const isReady = async (): Promise<boolean> =>
      (await restored.run(['restart', '--dry-run', '-d', login])).code === 0;
    await until('r1 is master', isReady, 90_000, 1000);
    const [block, objects] = [/^- archiving.*\n.*\n.*/m.exec(err)?.[0] ?? '', s3.objects()];
    await paste(block);
    await fails(paste(block.split('\n')[1] ?? '', { NEW_REPOSITORY: url }), 4, /has WAL or backups/);
    assert.deepEqual(s3.objects(), objects);
    const forCopy = paste(`${block.split('\n')[1]} --dry-run`, { NEW_REPOSITORY: `${url}-staging` });
    assert.match((await succeeds(forCopy)).err, /create the stanza main/);
    await succeeds(paste(block.split('instead: ')[1] ?? 'false'));
    await restored.query('insert into orders values (3)');
    await untilArchived(restored);
    await succeeds(restored.run(['backup', 'now', '-d', login]));
  });

  cluster.step('no output, setting or log has a secret', async () => {
    const all = printed + [...cluster.hosts, restored].map(({ workerLog }) => workerLog).join('');
    assert.deepEqual(
      hidden.filter((secret) => all.includes(secret)),
      [],
    );
  });
});
