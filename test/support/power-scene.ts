/** A cluster on one loop disk whose power can be cut, and what must hold after such a cut. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import { until } from '../../src/testbed/until.js';
import { atExit } from './at-exit.js';
import type { Outcome } from './command-line.js';
import type { Measured } from './fault-record.js';
import { type FileSystem, LoopDisk } from './loop-disk.js';
import { LoopbackCluster, succeeds } from './loopback-cluster.js';
import { assertNoneLost } from './safety.js';
import { type SetupHost, setupFolder } from './setup-host.js';

const diskMb = 2000;
const backTimeoutMs = 90_000;
/** What commands write. These files must be exactly as before the cut. */
const ofCommands =
  /(?<!\.auto)\.conf$|\.before-pgkeeper$|^(pgpass|PG_VERSION|standby\.signal|pgkeeper\.stopped)$/;
/** Workers may be replacing these at the moment of the cut, so the old and the new content are both right. */
const ofWorkers = /^postgresql\.auto\.conf$|^pgkeeper\.(boot|guard|nodes|stderr|starting|\w+\.json)$/;

export class PowerScene {
  /** A folder that keeps its power. */
  readonly scratch = setupFolder();
  readonly cluster: LoopbackCluster;
  /** The hosts that belong to the cluster now. */
  readonly nodes: SetupHost[] = [];
  master: SetupHost;
  readonly #disk: LoopDisk;
  #acknowledged = 0;

  constructor(fileSystem: FileSystem) {
    const disk = new LoopDisk(join(this.scratch, 'disk'), diskMb, fileSystem);
    this.#disk = disk;
    this.cluster = new LoopbackCluster(disk.path);
    this.master = this.cluster.n1;
    atExit(() => {
      for (const host of this.cluster.hosts) void host.switchOff();
      if (existsSync(this.scratch)) disk.remove();
      rmSync(this.scratch, { recursive: true, force: true });
    });
  }

  get standby(): SetupHost {
    return this.nodes.find((host) => host !== this.master) ?? assert.fail('there is no standby');
  }

  run(...args: readonly string[]): Promise<Outcome> {
    return succeeds(this.cluster.run(this.master, ...args));
  }

  async boot(): Promise<void> {
    await Promise.all(this.nodes.map((host) => host.boot()));
  }

  /** Starts the missing workers, waits until the cluster is whole, and commits a row. */
  async settle(): Promise<void> {
    for (const host of this.nodes) if (!host.workerRuns) host.startWorker();
    const sql = `select from pg_stat_replication where state = 'streaming' and sync_state <> 'async'`;
    const find = async (): Promise<SetupHost | null> => {
      for (const host of this.nodes) {
        const streams = await host.query(sql).catch(() => null);
        if (streams?.length !== this.nodes.length - 1) continue;
        const { code } = await this.cluster.run(host, 'role', '--is', 'master');
        if (code === 0) return host;
      }
      return null;
    };
    this.master = await until('a master leads all nodes', find, backTimeoutMs, 500);
    const id = this.#acknowledged + 1;
    await this.master.query(`create table if not exists rows (id int); insert into rows values (${id})`);
    this.#acknowledged = id;
  }

  /** Cuts the power of all hosts, compares their files, and brings the cluster back with `start`. */
  async cutPower(start: () => Promise<void>): Promise<Omit<Measured, 'overlapMs'>> {
    const [since, acknowledged] = [performance.now(), this.#acknowledged];
    await Promise.all(this.cluster.hosts.map((host) => host.switchOff()));
    const before = this.#files(ofCommands);
    const unflushed = join(this.#disk.path, `unflushed-${acknowledged}`);
    writeFileSync(unflushed, 'cached');
    await this.#disk.cutPower();
    assert.notEqual(readFileOrEmpty(unflushed), 'cached', 'the cut has lost the page cache');
    assert.deepEqual(this.#files(ofCommands), before);
    for (const [path, { text }] of this.#files(ofWorkers))
      assert.match(text, /^[^\0]+$/, `${path} is damaged`);
    const timelines = this.#timelines();
    await start();
    await this.settle();
    const silenceMs = performance.now() - since;
    const sql = 'select generate_series(1, $1::int) as id except select id from rows';
    const lost = (await this.master.query(sql, [acknowledged])).map(({ id }) => Number(id));
    assertNoneLost(lost, this.master.name);
    const promotions = this.#timelines() - timelines;
    const counts = { acknowledged: this.#acknowledged - acknowledged, lost: lost.length, promotions };
    return { sync: this.nodes.length > 1, ...counts, silenceMs, prediction: null, lateRows: null };
  }

  /** The newest timeline of any node. */
  #timelines(): number {
    const names = this.nodes.flatMap(({ data }) => readdirSync(join(data, 'pg_wal')));
    return Math.max(
      1,
      ...names.filter((name) => name.endsWith('.history')).map((name) => Number.parseInt(name, 16)),
    );
  }

  #files(kinds: RegExp): ReadonlyMap<string, { text: string; mode: number; uid: number }> {
    const folders = [join(this.#disk.path, 'secret'), ...this.cluster.hosts.map(({ data }) => data)];
    const paths = folders
      .filter(existsSync)
      .flatMap((folder) => readdirSync(folder).map((name) => join(folder, name)));
    return new Map(
      paths
        .filter((path) => kinds.test(basename(path)))
        .map((path) => [
          path,
          { text: readFileOrEmpty(path), mode: statSync(path).mode, uid: statSync(path).uid },
        ]),
    );
  }

  async remove(): Promise<void> {
    await Promise.all(this.cluster.hosts.map((host) => host.remove()));
    this.#disk.remove();
    rmSync(this.scratch, { recursive: true, force: true });
  }
}
