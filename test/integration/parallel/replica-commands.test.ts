/** Replicas as an operator meets them: `join --replica`, `status`, `check`, `rejoin` and `uninstall`. */
import assert from 'node:assert/strict';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { ClusterStatus } from '../../../src/cluster/diagnosis/cluster-status.js';
import { workerPid } from '../../../src/process/single-worker.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { withLogs } from '../../support/safety.js';
import { keepalive, SetupHost, setupFolder } from '../../support/setup-host.js';

describe('the commands with replicas', { concurrency: false }, () => {
  const folder = setupFolder();
  const [passfile, passwordFile] = [join(folder, 'pgpass'), join(folder, 'password')];
  const hosts = ['n1', 'n2', 'r1', 'late'].map((name) => new SetupHost(folder, name));
  const [n1, n2, r1, late] = hosts as [SetupHost, SetupHost, SetupHost, SetupHost];
  const ports = new Map<SetupHost, string>();
  const own = (host: SetupHost) => ['--port', ports.get(host) ?? '', '--password-file', passwordFile];
  const joins = (host: SetupHost, ...more: string[]) =>
    host.setUp('join', '--from', `127.0.0.1:${ports.get(n1)}`, ...own(host), ...more);
  const at = (host: SetupHost, ...args: string[]) =>
    host.run([
      ...args,
      '-d',
      `host=127.0.0.1 port=${ports.get(host)} dbname=postgres user=pgkeeper passfile=${passfile}`,
    ]);
  const delayOf = async (host: SetupHost) =>
    (await host.query('show recovery_min_apply_delay'))[0].recovery_min_apply_delay;

  const step = (title: string, body: () => Promise<void>) =>
    test(title, () =>
      body().catch((error) => {
        throw withLogs(
          error,
          hosts.map((host) => host.workerLog.split('\n').slice(-12).join('\n')).join('\n'),
        );
      }),
    );

  async function ends(outcome: ReturnType<SetupHost['run']>, code: number, message = /^/): Promise<string> {
    const { out, err, code: actual } = await outcome;
    assert.equal(actual, code, out + err);
    assert.match(out + err, message);
    return out;
  }

  const statusAt = async (host: SetupHost): Promise<ClusterStatus> =>
    JSON.parse(await ends(at(host, 'status', '--json'), 0));
  const eventually = (what: string, check: () => Promise<unknown>) =>
    until(what, () => check().then(() => true), 30_000, 500);

  async function stopWorker(host: SetupHost): Promise<void> {
    const pid = workerPid(host.data);
    assert.ok(pid !== null);
    process.kill(pid, 'SIGTERM');
    await until('the worker has stopped', () => !host.workerRuns);
  }

  before(async () => {
    for (const host of hosts) ports.set(host, String(await freePort('127.0.0.1')));
    writeFileSync(passwordFile, 'secret\n');
    await ends(
      n1.setUp('init', '--host', '127.0.0.1', '--passfile', passfile, '--set', keepalive, ...own(n1)),
      0,
    );
    n1.startWorker();
    await ends(joins(n2), 0);
    n2.startWorker();
  });

  after(async () => {
    for (const host of hosts) await host.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  step('join refuses bad input, and a dry run changes nothing', async () => {
    await ends(joins(r1, '--replica', '--upstream', 'n9'), 2, /there are n1, n2/);
    await ends(joins(n2, '--replica'), 4, /n2 is registered as a node.*make-replica/s);
    const rules = n2.text('pg_hba.conf');
    const useRules = (text: string) => {
      writeFileSync(join(n2.data, 'pg_hba.conf'), text);
      return n2.query('select pg_reload_conf(), pg_sleep(0.2)');
    };
    await useRules(`host replication all all reject\n${rules}`);
    await ends(joins(r1, '--replica', '--upstream', 'n2'), 4, /refuses a replication connection.*pg_hba/s);
    await useRules(rules);
    await ends(joins(r1, '--replica', '--upstream', 'n2', '--delay', '1h', '--dry-run'), 0, /stream from n2/);
    assert.equal(existsSync(r1.data), false);
  });

  step('join adds a cascading and a delayed replica, and can be run again', async () => {
    await ends(joins(r1, '--replica', '--upstream', 'n2'), 0, /r1 has joined as a replica/);
    await n1.query('create table early ()');
    await ends(joins(late, '--replica', '--upstream', 'r1', '--delay', '1h'), 0);
    for (const host of [r1, late]) host.startWorker();
    await n1.query('create table recent ()');
    await ends(joins(late, '--replica'), 0);
    await ends(joins(r1), 4, /r1 is registered as a replica/);
    await ends(joins(r1, '--replica', '--upstream', 'n1'), 4, /set-upstream r1 n1/);
    const tables = "select to_regclass('early')::text as early, to_regclass('recent')::text as recent";
    assert.deepEqual(await late.query(tables), [{ early: 'early', recent: null }]);
    await ends(late.run(['fence-after-boot', '-D', late.data]), 0, /nothing to do/);
  });

  step('status and check show them from any server, without a false alarm', async () => {
    await eventually('both replicas stream', async () => {
      const { replicas, nodes, quorum, warnings } = await statusAt(late);
      assert.deepEqual(
        replicas.map((one) => [one.name, one.state, one.upstream, one.streams_from, one.delay_ms]),
        [
          ['r1', 'replica:streaming', 'n2', 'n2', 0],
          ['late', 'replica:streaming', 'r1', 'r1', 3_600_000],
        ],
      );
      assert.deepEqual([nodes.length, quorum.voters], [2, 2]);
      assert.doesNotMatch(warnings.join('\n'), /r1|late/);
    });
    for (const host of [n1, late]) {
      const { findings } = JSON.parse((await at(host, 'check', '--json')).out);
      // Without TLS, PostgreSQL 14 and 15 get a true warning that names every server.
      const alarms = findings.filter(
        ({ level, topic }: { level: string; topic: string }) => level !== 'ok' && topic !== 'password',
      );
      assert.doesNotMatch(JSON.stringify(alarms), /\br1\b|\blate\b|slots|senders|max_connections/);
    }
  });

  step('other commands work from a replica, or say why not', async () => {
    await ends(at(r1, 'role', '--is', 'standby'), 0);
    await ends(at(late, 'priority', 'n2', '90'), 0, /going to the master, n1/);
    for (const more of [['switchover'], ['switchover', '--dry-run'], ['failover']])
      await ends(at(r1, ...more, 'r1'), 2, /r1 is a replica.*make-node r1/s);
    await ends(at(n1, 'restart', 'r1'), 2, /r1 is a replica/);
    const uri = await ends(at(late, 'uri', '--replicas'), 0, /leaving out the replica late/);
    assert.deepEqual(
      uri.match(/(?<=127\.0\.0\.1:)\d+/g),
      [r1, n1, n2].map((host) => ports.get(host)),
    );
  });

  step('set reaches a replica, and restart does not leave it with a lower limit', async () => {
    await ends(at(n1, 'set', 'max_connections=110'), 0, /the replicas \(r1, late\) apply this/);
    await eventually('r1 has the value', () => ends(at(n1, 'status'), 0, /replica r1 has a pending restart/));
    await ends(
      at(n1, 'restart', '--dry-run'),
      4,
      /on r1: restart.*on late: ALTER SYSTEM SET max_connections = 110/s,
    );
    await ends(at(n1, 'set', '--reset', 'max_connections'), 0);
  });

  step('rejoin leaves a streaming delayed replica alone, and brings back one that is cut off', async () => {
    const rejoin = (...more: string[]) => late.run(['rejoin', '-D', late.data, ...more]);
    await ends(rejoin(), 0, /nothing to do/);
    await ends(rejoin('--copy'), 4, /first save what you need/);
    await stopWorker(late);
    await late.query('select pg_wal_replay_pause()');
    await late.crash();
    await ends(at(n1, 'status'), 0, /replica late cannot be reached/);
    await ends(rejoin(), 0, /start its worker now/);
    assert.deepEqual(await late.query('select from recent'), []);
    assert.equal(await delayOf(late), '1h');
    await ends(rejoin('--copy'), 0, /fresh copy/);
    assert.equal(await delayOf(late), '1h');
    await ends(at(n1, 'check'), 0, /late.*no running worker/s);
    late.startWorker();
  });

  step('a promoted replica fails the check, and uninstall removes only the replicas', async () => {
    await ends(r1.run(['uninstall', '-D', r1.data]), 0, /remove the replica r1/);
    assert.equal(r1.workerRuns, false);
    await late.promote();
    await ends(at(n1, 'check'), 1, /late.*was promoted/s);
    await stopWorker(late);
    await late.crash();
    await ends(late.run(['rejoin', '-D', late.data]), 0, /fresh copy/);
    assert.equal(await delayOf(late), '1h');
    await late.promote();
    await ends(late.run(['uninstall', '-D', late.data]), 0, /remove the replica late/);
    const { replicas, nodes } = await statusAt(n1);
    assert.deepEqual([replicas, nodes.length], [[], 2]);
  });

  step('join adopts a standby as a replica', async () => {
    await ends(joins(r1, '--replica', '--delay', '5min'), 0, /Plan for r1, the standby/);
    const { replicas } = await statusAt(n1);
    assert.deepEqual(
      replicas.map((one) => [one.name, one.streams_from, one.delay_ms]),
      [['r1', 'n1', 300_000]],
    );
    await ends(r1.run(['uninstall', '-D', r1.data]), 0);
    await n1.query('create table latest ()');
    await ends(joins(r1, '--replica', '--name', 'r2'), 4, /has a delay of 5min.*--name r1/s);
    await ends(joins(r1, '--replica'), 0, /r1 has joined/);
    assert.deepEqual(await r1.query("select where to_regclass('latest') is not null"), []);
  });
});
