/** A cluster that the .deb or .rpm, `init` and `join` have set up on hosts with systemd, and a client that writes to it. */

import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import pg from 'pg';
import type { ClusterStatus } from '../../src/cluster/diagnosis/cluster-status.js';
import type { PermitState } from '../../src/core/model/permit.js';
import { until } from '../../src/testbed/until.js';
import { overlapOf, Writer, writesTable } from '../../src/testbed/writer.js';
import { manualBlocks } from './manual.js';
import { installRedHatLayout, redHat } from './red-hat-layout.js';
import { assertNoOverlap, assertRowsPresent, withLogs } from './safety.js';
import { bootHosts, network, type SystemdHost } from './systemd-hosts.js';

/** That of the hosts' image: 17 on Debian 13, and 15 on Debian 12. */
export const debianMajor = process.env['PGKEEPER_HOSTS_MAJOR'] ?? '15';
export const debianData = `/var/lib/postgresql/${debianMajor}/main`;
export const debianUnit = `postgresql@${debianMajor}-main.service`;
export const asPostgres = 'cd / && sudo -u postgres';

type Release = 'new' | '0.9.0' | '0.4.0' | '0.3.0';

interface Layout {
  readonly data: string;
  readonly unit: string;
}

export const debian: Layout = { data: debianData, unit: debianUnit };
/** A server that `init` or `join` creates, with the unit that they write. */
export const usrLocal: Layout = { data: '/usr/local/pgsql/data', unit: 'postgresql-pgkeeper.service' };

export class PackagedCluster {
  #steps = 0;
  hosts: readonly SystemdHost[] = [];
  /** Boots a further host, which is not one of `hosts`. */
  addHost: (number: number) => Promise<SystemdHost> = () => assert.fail('no host has booted');
  #layouts: readonly Layout[] = [];
  #writer: Writer | null = null;
  /** The standbys that are not in synchronous_standby_names. */
  asynchronous = 0;

  layoutOf(host: SystemdHost) {
    return this.#layouts[this.hosts.indexOf(host)] as Layout;
  }

  /** After a major upgrade. */
  replaceLayout(old: Layout, next: Layout) {
    this.#layouts = this.#layouts.map((layout) => (layout === old ? next : layout));
  }

  /** Follows the README. Afterwards, the package under test is /srv/share/new.deb. */
  async install(release: Release, layouts: readonly Layout[]) {
    await this.boot(release, layouts);
    await this.initAndJoin();
  }

  /** The hosts' names begin with `prefix`. Returns the folder that they share. */
  async bootEmpty(layouts: readonly Layout[], prefix = 'n') {
    const { hosts, share, addHost } = await bootHosts(layouts.length, prefix);
    this.addHost = addHost;
    this.hosts = hosts;
    this.#layouts = layouts;
    return share;
  }

  /** Boots the hosts, and installs the package. */
  async boot(release: Release, layouts: readonly Layout[], prefix = 'n') {
    const share = await this.bootEmpty(layouts, prefix);
    if (layouts.every(({ data }) => data === redHat.data))
      await this.onAll((host) => installRedHatLayout(host, release));
    else await this.#installDeb(release, share);
  }

  async #installDeb(deb: Release, share: string) {
    copyFileSync(process.env['PGKEEPER_HOSTS_DEB'] ?? '', join(share, 'new.deb'));
    const others: Record<string, string> = JSON.parse(process.env['PGKEEPER_HOSTS_OTHER_DEBS'] ?? '{}');
    for (const [name, file] of Object.entries(others)) copyFileSync(file, join(share, `${name}.deb`));
    await this.onAll(async (host) => {
      if (this.layoutOf(host) === debian)
        await host.run(
          `pg_createcluster ${debianMajor} main && systemctl daemon-reload && systemctl restart postgresql`,
        );
      else await host.run('install -d -o postgres -g postgres /usr/local/pgsql');
      await host.run(`apt-get -y install /srv/share/${deb}.deb`);
    });
  }

  async initAndJoin() {
    const { hosts } = this;
    const [first, ...others] = hosts as [SystemdHost, ...SystemdHost[]];
    const { data } = this.layoutOf(first);
    await first.run(
      `pgkeeper init -D ${data} --name n1 --restart && cp ~postgres/.pgkeeper/*pass* /srv/share/password`,
    );
    for (const host of others)
      await host.run(
        `pgkeeper join --from ${first.host} --password-file /srv/share/password -D ${this.layoutOf(host).data} --name ${host.name} --force`,
      );
    await this.admitWriter();
  }

  /** Types the steps of upgrade.md for a cluster of 0.8.0 or older. `install` installs the package under test. */
  async upgradeStopped(install: string) {
    const [stop, onEachHost, start] = manualBlocks('upgrade.md').slice(-3) as [string, string, string];
    const { master } = await this.untilWhole();
    await master.run(stop.replace('pgkeeper stop', 'pgkeeper stop --yes'));
    await this.onAll((host) => host.run(onEachHost.replace(/apt install \S+/, install)));
    await master.run(`${start} && pgkeeper migrate`);
  }

  admitThisMachine(host: SystemdHost) {
    return host.run(
      `${asPostgres} psql -Atc 'show hba_file' | xargs sed -i '1i host all postgres ${network}.254/32 trust' && ${asPostgres} psql -c 'select pg_reload_conf()'`,
    );
  }

  /** Starts the client once the cluster is whole. */
  async admitWriter() {
    await this.onAll((host) => this.admitThisMachine(host));
    await this.startWriter((await this.untilWhole()).master);
  }

  async startWriter(master: SystemdHost) {
    await this.query(master, `create table ${writesTable} (id bigint primary key)`);
    this.#writer = new Writer({ servers: this.hosts, number: 1, pauseMs: 5 });
    this.#writer.start();
  }

  async end() {
    await this.#writer?.stop();
  }

  onAll<T>(work: (host: SystemdHost) => Promise<T>) {
    return Promise.all(this.hosts.map((host) => work(host)));
  }

  async #connect(host: SystemdHost, user = 'postgres') {
    const client = new pg.Client({
      host: host.host,
      user,
      database: 'postgres',
      connectionTimeoutMillis: 3000,
    });
    client.on('error', () => undefined);
    await client.connect();
    return client;
  }

  async query(host: SystemdHost, sql: string, user = 'postgres') {
    const client = await this.#connect(host, user);
    try {
      return (await client.query(sql)).rows;
    } finally {
      await client.end();
    }
  }

  async json(host: SystemdHost, command: string) {
    return JSON.parse((await host.attempt(`${asPostgres} pgkeeper ${command} --json 2>/dev/null`)).text);
  }

  /** The status that the first running host shows. */
  async status(): Promise<ClusterStatus> {
    for (const host of this.hosts) {
      const status = await this.json(host, 'status').catch(() => null);
      if (status !== null) return status;
    }
    throw new Error('no host shows a status');
  }

  named(name: string | null) {
    const host = this.hosts.find((one) => one.name === name);
    assert.ok(host !== undefined, `no host is named ${name}`);
    return host;
  }

  /** Waits until every node streams and votes, with synchronous replication on. */
  async untilWhole() {
    const isWhole = async () => {
      const status = await this.status();
      const { nodes, quorum, sync_set: set } = status;
      const states = nodes.map(({ state }) => state);
      assert.ok(
        states.every((state) => state.endsWith(':connected')) &&
          quorum.held === nodes.length &&
          set.members.length === nodes.length - 1 - this.asynchronous,
        `${states.join(' ')}, ${quorum.held} votes, sync ${set.members}; ${status.warnings.join('; ')}`,
      );
      const rehearsal = await this.named(status.master).attempt(
        `${asPostgres} pgkeeper switchover --dry-run`,
      );
      assert.doesNotMatch(rehearsal.text, /^NOT (?!.* priority of \S+ is 0)/m);
      return status;
    };
    const { master, epoch } = await until('the cluster is whole', isWhole, 90_000);
    const standbys = this.hosts.filter(({ name }) => name !== master) as [SystemdHost, SystemdHost];
    return { master: this.named(master), standbys, epoch };
  }

  /** Waits for a write that is sent from now on, to a master other than `except`. */
  async untilWrites(except: SystemdHost | null = null) {
    assert.ok(this.#writer !== null, 'the cluster was not set up');
    const since = performance.now();
    const isNew = ({ sentAt, server }: { sentAt: number; server: string }) =>
      sentAt > since && server !== except?.name;
    const write = await until(
      'a write is acknowledged',
      () => this.#writer?.acknowledged.findLast(isNew),
      120_000,
    );
    return this.named(write.server);
  }

  /** The longest time without an acknowledged write during `work`, in ms. */
  async outageOf(work: () => Promise<unknown>) {
    await this.untilWrites();
    const rows = this.#writer?.acknowledged ?? [];
    const first = rows.length - 1;
    await work();
    await this.untilWrites();
    const times = rows.slice(first).map(({ at }) => at);
    return Math.round(times.reduce((longest, at, i) => Math.max(longest, at - (times[i - 1] ?? at)), 0));
  }

  /** How many writes of a client without a timeout fail during `work`. */
  async failedWritesDuring(work: () => Promise<unknown>) {
    const writer = new Writer({ servers: this.hosts, number: 2, pauseMs: 50, maxWaitMs: 60_000 });
    writer.start();
    try {
      await until('the client writes', () => writer.firstSince(0));
      await work();
      const end = performance.now();
      await until('the client still writes', () => writer.firstSince(end));
    } finally {
      await writer.stop();
    }
    const ids = writer.acknowledged.map(({ id }) => id);
    return (ids.at(-1) ?? 0) - (ids[0] ?? 0) + 1 - ids.length;
  }

  async postmaster(host: SystemdHost) {
    return host.run(`head -1 ${this.layoutOf(host).data}/postmaster.pid`);
  }

  async untilPermit(master: SystemdHost, state: PermitState['state']) {
    const sql = `select current_setting('pg_keeper.permit_state')::json ->> 'state' as state`;
    await until(`the permit is ${state}`, async () => (await this.query(master, sql))[0].state === state);
  }

  /** The master must keep its postmaster, a session and its unlogged rows through `work`. */
  async assertMasterStays(work: (master: SystemdHost, standbys: readonly SystemdHost[]) => Promise<unknown>) {
    const { master, standbys } = await this.untilWhole();
    await this.untilPermit(master, 'ready');
    const postmaster = await this.postmaster(master);
    const session = await this.#connect(master);
    try {
      await session.query('drop table if exists kept; create unlogged table kept as select 1 as id');
      await work(master, standbys);
      await this.untilWrites();
      assert.deepEqual((await session.query('table kept')).rows, [{ id: 1 }]);
      // `untilWhole` rehearses a switchover, which is refused while an unlogged table has rows.
      await session.query('drop table kept');
      assert.equal((await this.untilWhole()).master.name, master.name);
      assert.equal(await this.postmaster(master), postmaster);
      await session.query('select');
    } finally {
      await session.end();
    }
  }

  /** Makes the next shutdown of this server take 8 s, by a backend that is stopped until then. */
  async slowDownShutdown(host: SystemdHost) {
    const pidFile = `${this.layoutOf(host).data}/postmaster.pid`;
    await host.run(`${asPostgres} psql -c 'select pg_sleep(600)' >/dev/null 2>&1 &
      until pid=$(${asPostgres} psql -Atc "select pid from pg_stat_activity where wait_event = 'PgSleep' and application_name = 'psql'") && [ -n "$pid" ]; do sleep 0.1; done
      kill -STOP $pid
      (while grep -q '^ready' ${pidFile}; do sleep 0.1; done; sleep 8; kill -CONT $pid) >/dev/null 2>&1 &`);
  }

  /** Runs `command` on `host` with a slow shutdown. It must replace the worker, and the server after a clean stop. */
  async assertCleanJointRestart(host: SystemdHost, command: string) {
    const pids = () => Promise.all([this.postmaster(host), host.run('systemctl show -P MainPID pgkeeper')]);
    const [before, since] = [await pids(), await host.run('date +%s.%6N')];
    await this.slowDownShutdown(host);
    await host.run(command);
    await this.untilWhole();
    for (const pid of await pids()) assert.ok(!before.includes(pid), `process ${pid} was not restarted`);
    const journal = await host.run(`journalctl --since @${since} -u pgkeeper`);
    assert.doesNotMatch(journal, /guard-ends-server|server-crashed|server-frozen|lease-lapsed|timed out/);
  }

  /** Like `assertCleanJointRestart` on the master, which must stay master in the same epoch. */
  async assertJointRestartInPlace(command: string) {
    const { master, epoch } = await this.untilWhole();
    await this.assertCleanJointRestart(master, command);
    const now = await this.untilWhole();
    assert.deepEqual([now.master.name, now.epoch], [master.name, epoch]);
  }

  /** Makes `host` the master, cuts its power, and boots it after the failover. */
  async assertFencedAtBoot(host: SystemdHost) {
    if ((await this.untilWhole()).master !== host) await host.run(`pgkeeper switchover ${host.name}`);
    await this.untilWhole();
    host.cutPower();
    await this.untilWrites(host);
    await host.powerOn();
    assert.match(await host.run(`journalctl -b -u ${this.layoutOf(host).unit}`), /it starts as a standby/);
  }

  /** Debian's 15.20 stores this column option, which conda-forge's 17 may reject. */
  async dropDebianColumnOptions(master: SystemdHost) {
    await this.query(
      master,
      "update pg_attribute set attoptions = null where attrelid >= 16384 and attoptions::text ~ '^[{]pg_attver=[0-9]+[}]$'",
    );
  }

  async lastReason(): Promise<string> {
    const { master } = await this.untilWhole();
    const rows = await this.query(master, 'select reason from pgkeeper.history order by epoch desc limit 1');
    return rows[0]?.reason;
  }

  /** systemd and pg_lsclusters must tell the truth about a running server. */
  async assertInUnit(host: SystemdHost) {
    const layout = this.layoutOf(host);
    await until(`${host.name} runs in ${layout.unit}`, async () => {
      const shown = await host.run(`systemctl show -p MainPID -p ActiveState ${layout.unit}`);
      assert.deepEqual(shown.split('\n').sort(), [
        'ActiveState=active',
        `MainPID=${await this.postmaster(host)}`,
      ]);
      const version = /^postgresql@(\d+)-main/.exec(layout.unit)?.[1];
      if (version !== undefined)
        assert.match(await host.run('pg_lsclusters'), new RegExp(`^${version} +main +5432 online`, 'm'));
      return true;
    });
    assert.equal(await host.run('systemctl list-units --failed --plain --no-legend "pg*" "postgresql*"'), '');
  }

  async assertNothingLost(master: SystemdHost) {
    const acknowledged = [...(this.#writer?.acknowledged ?? [])];
    assertRowsPresent(acknowledged, await this.query(master, `select id from ${writesTable}`), master.name);
    assertNoOverlap(overlapOf(acknowledged));
  }

  /** Declares a case. Afterwards the cluster must be whole, with every row, and every server in its unit. */
  step(name: string, work: (note: (text: string) => void) => Promise<void>, { inUnits = true } = {}) {
    // The first step installs the cluster.
    if (this.#steps++ > 0 && !name.includes(process.env['PGKEEPER_HOSTS_CASE'] ?? '')) return;
    test(name, async (context) => {
      const since = Math.floor(Date.now() / 1000);
      try {
        await work((text) => context.diagnostic(text));
        const { master } = await this.untilWhole();
        await this.untilWrites();
        await this.assertNothingLost(master);
        if (inUnits) await this.onAll((host) => this.assertInUnit(host));
      } catch (error) {
        const journal = `journalctl --since @${since} -o short-precise -u 'pgkeeper*' -u 'postgresql*' | grep -v 'remains running\\|left-over\\|unclean termination' | tail -60 | cut -c8-260`;
        const logs = await this.onAll(async (host) => (await host.attempt(journal)).text);
        throw withLogs(error, logs.join('\n'));
      }
    });
  }
}
