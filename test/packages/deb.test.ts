/** The .deb: lintian, and installation, upgrade and removal on a clean Debian 12 that runs systemd. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { DebianHost, whyNoDebianHost } from '../support/debian-host.js';
import { repeatWhileRefused } from '../support/expected-refusal.js';
import { assertDemoWorked, buildPackage, isInstalled, scratchFolder, succeed } from '../support/packaging.js';
import { skipLoudly } from '../support/skip.js';

let built: string | undefined;
function debFile(): string {
  built ??= buildPackage('deb', scratchFolder());
  return built;
}

const units = 'pgkeeper.service pgkeeper-n2.service pgkeeper-n3.service';

/** Three servers on the ports 5441 to 5443. Each has a worker under a copy of the packaged unit. */
const clusterScript = String.raw`
as_postgres() { runuser -u postgres -- "$@"; }
bin=/usr/lib/postgresql/15/bin data=/var/lib/postgresql
as_postgres $bin/initdb --no-sync --data-checksums --auth=trust $data/n1
for n in 1 2 3; do
  [ $n = 1 ] || as_postgres pg_basebackup -p 5441 -d application_name=n$n -D $data/n$n -R -c fast --no-sync
  printf "port = 544$n\npg_keeper.node_name = 'n$n'\nfsync = off\n" >> $data/n$n/postgresql.conf
  as_postgres $bin/pg_ctl start -D $data/n$n -l $data/n$n.log
done
as_postgres psql -p 5441 -c 'CREATE EXTENSION pg_keeper CASCADE'
n=0
for unit in ${units}; do
  n=$((n + 1))
  printf 'PGKEEPER_CONNINFO="%s"\nPGKEEPER_DATA_DIRECTORY=%s\n' \
    "host=/var/run/postgresql port=544$n dbname=postgres user=postgres" $data/n$n > /etc/n$n.env
  sed "s#/etc/pgkeeper.env#/etc/n$n.env#" /usr/share/pgkeeper/pgkeeper.service > /etc/systemd/system/$unit
done
sed -i 's/pgkeeper worker$/& --handover/' /etc/systemd/system/pgkeeper-n3.service
systemctl daemon-reload
systemctl start ${units}
for n in 1 2 3; do
  as_postgres psql -p 5441 -c "SELECT pgkeeper.add_node('n$n', 'host=127.0.0.1 port=544$n dbname=postgres user=postgres')"
done`;

test('lintian finds no error and no warning', (t) => {
  if (!isInstalled('lintian')) return skipLoudly(t, 'lintian is not installed');
  succeed('lintian', ['--fail-on', 'error,warning', debFile()]);
});

test('the .deb on a clean Debian 12', async (t) => {
  const why = whyNoDebianHost();
  if (why !== null) return skipLoudly(t, why);
  const file = debFile();
  const host = await DebianHost.boot();
  t.after(() => host.shutDown());
  const deb = host.upload(file);
  const sql = (query: string) => host.run(`psql -U postgres -p 5441 -Atc "${query}"`);
  const mainPids = () => host.run(`systemctl show --value -p MainPID ${units}`).split(/\s+/);
  const hasAllVotes = () => /3 of 3/.test(host.run('pgkeeper status -U postgres -p 5441 -d postgres'));

  await t.test('installs without Node.js, and adds no unit', () => {
    assert.notEqual(host.attempt('command -v node').status, 0);
    host.run(`apt-get install -y ${deb}`);
    assert.equal(host.run('dpkg --verify pgkeeper'), '');
    assert.doesNotMatch(host.run('systemctl list-unit-files'), /pgkeeper/);
    host.run(`cd /usr/share; ls man/man1/pgkeeper.1.gz bash-completion/completions/pgkeeper \
      zsh/vendor-completions/_pgkeeper fish/vendor_completions.d/pgkeeper.fish /usr/lib/pgkeeper/deploy/grants.sql \
      doc/pgkeeper/html/index.html doc/pgkeeper/html/search-entries.js`);
  });

  await t.test('runs the demo', () => assertDemoWorked(host.attempt('pgkeeper demo')));

  await t.test('an upgrade restarts the workers, and the master stays master', async () => {
    host.run(clusterScript);
    await until('n1 has all votes', hasAllVotes, 60_000, 1000);
    const identity = 'SELECT pg_is_in_recovery(), pg_postmaster_start_time()';
    const master = sql(identity);
    const before = mainPids();
    assert.equal(host.run(`readlink /proc/${before[0]}/exe`), '/usr/lib/pgkeeper/runtime/node');

    host.run(`dpkg --unpack ${deb}`);
    assert.deepEqual(mainPids(), before, 'the workers run while the files are replaced');
    const output = host.run('dpkg --configure pgkeeper');
    const isRestarted = mainPids().map((pid, i) => pid !== before[i] && pid !== '0');
    assert.deepEqual(isRestarted, [true, true, false], output);
    assert.match(output, /pgkeeper-n3\.service was not restarted, because --handover/);
    // The deadline that the old worker gave its guard passes within lease_ttl, which is 10 s.
    host.run('sleep 12');
    await until('n1 has all votes again', hasAllVotes, 30_000, 1000);
    assert.equal(sql(identity), master);
  });

  await t.test('removal is refused while workers run, and changes nothing', () => {
    const before = mainPids();
    const { status, text } = host.attempt('apt-get remove -y pgkeeper');
    assert.notEqual(status, 0, text);
    assert.match(text, /pgkeeper-n2\.service[\s\S]*process \d+[\s\S]*pgkeeper uninstall -D DIR/);
    assert.deepEqual(mainPids(), before);
    assert.match(host.run('dpkg --status pgkeeper'), /^Status: \w+ ok installed$/m);
    assert.ok(hasAllVotes());
  });

  await t.test('removal leaves no file once the workers and guards have ended', async () => {
    host.run(`systemctl stop ${units}`);
    await repeatWhileRefused(/not removed, because pgkeeper is running/, () =>
      host.run('dpkg --purge pgkeeper'),
    );
    assert.equal(host.run("find /usr -name '*pgkeeper*' -o -name 'pg_keeper*'"), '');
  });
});
