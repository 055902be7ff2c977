/** Each fault is predicted while the server runs, and PostgreSQL then really does not start. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { runProgram } from '../../../src/process/run-command.js';
import { nextStartFaults } from '../../../src/settings/cluster/next-start.js';
import { makeCertificates } from '../../support/certificates.js';
import { installation, setupFolder } from '../../support/setup-host.js';

const parent = setupFolder();
const dataDirectory = join(parent, 'data');
const extra = join(parent, 'extra.conf');

async function succeeds(program: string, ...args: readonly string[]): Promise<boolean> {
  const options = { timeoutMs: 60_000, asOwnerOf: parent };
  return (await runProgram(join(installation.binDirectory, program), ['-D', dataDirectory, ...args], options))
    .ok;
}

const restarts = () => succeeds('pg_ctl', 'restart', '-l', join(parent, 'log'));
const shell = (script: string) => execFileSync('sh', ['-ec', script], { cwd: dataDirectory });
const faults = () => nextStartFaults({ dataDirectory }, 60_000);

before(async () => {
  assert.ok(await succeeds('initdb', '--no-sync'));
  makeCertificates(parent);
  appendFileSync(
    join(dataDirectory, 'postgresql.conf'),
    `listen_addresses = ''\nunix_socket_directories = '${parent}'\nfsync = off\nshared_buffers = 1MB
    ssl = on\nssl_cert_file = '../server.crt'\nssl_key_file = '../server.key'\ninclude_if_exists '${extra}'\n`,
  );
  assert.ok(await succeeds('pg_ctl', 'start', '-l', join(parent, 'log')));
});

after(async () => {
  await succeeds('pg_ctl', 'stop');
  rmSync(parent, { recursive: true, force: true });
});

const set = (line: string) => [`echo "${line}" > ../extra.conf`, 'rm ../extra.conf'] as const;
const away = (name: string, then = ':') => [`mv ${name} ../away; ${then}`, `mv ../away ${name}`] as const;

const cases: readonly (readonly [harm: string, repair: string, expected: RegExp])[] = [
  ['chmod 0 ../server.key', 'chmod 600 ../server.key', /^certain .*server\.key": Permission denied/],
  ['chmod 770 .', 'chmod 750 .', /^certain .*invalid permissions \(770\)/],
  ['touch recovery.conf', 'rm recovery.conf', /^certain .*recovery\.conf exists/],
  ['chmod 400 postmaster.opts', 'chmod 600 postmaster.opts', /^possible .*postmaster\.opts/],
  [...away('../server.crt', 'touch ../server.crt'), /^certain .*server certificate/],
  [...away('pg_hba.conf'), /^possible .*pg_hba\.conf is missing/],
  [...away('pg_hba.conf', 'touch pg_hba.conf'), /^certain .*no entries/],
  ...['pg_notify', 'pg_replslot', 'pg_twophase'].map(
    (name) => [...away(name), /^certain .* is missing/] as const,
  ),
  [...set("ssl_key_file = '../named.key'"), /^certain .*mismatch/],
  [...set("ssl_ciphers = 'none'"), /^possible .*cipher/],
  [...set("lc_time = 'xx_XX'"), /^possible .*lc_time/],
  [...set('wal_level = minimal'), /^certain .*wal_level/],
  [...set("include 'gone.conf'"), /^possible .*gone\.conf/],
  [...set("unix_socket_directories = 'gone'"), /^certain .*its socket/],
  [...set("logging_collector = on\nlog_directory = 'gone/log'"), /^certain .*its log/],
];

for (const [harm, repair, expected] of cases)
  test(harm.replace('\n', ', '), async () => {
    shell(harm);
    const [[fault], hasStarted] = [await faults(), await restarts()];
    shell(repair);
    assert.ok(await restarts());
    assert.match(`${fault?.kind} ${fault?.text}`, expected);
    assert.equal(hasStarted, false);
  });

test('a port that another program has', async (t) => {
  const other = createServer().listen(0, '127.0.0.1');
  t.after(() => other.close());
  await once(other, 'listening');
  writeFileSync(extra, `listen_addresses = '127.0.0.1'\nport = ${(other.address() as AddressInfo).port}\n`);
  assert.match((await faults())[0]?.text ?? '', /would not start again: .*EADDRINUSE/);
});

test('a healthy server has no fault, also with a passphrase in its data directory', async () => {
  shell('echo phrase > phrase; chown --reference=. ../locked.key');
  writeFileSync(
    extra,
    "ssl_cert_file = '../client.crt'\nssl_key_file = '../locked.key'\nssl_passphrase_command = 'cat phrase'\n",
  );
  assert.deepEqual(await faults(), []);
  assert.ok(await restarts());
});
