/** A cluster whose pg_wal folders are links to small file systems in memory. Needs root. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { type ClusterOptions, makeServers, type TestNode } from '../../src/testbed/cluster.js';
import { until } from '../../src/testbed/until.js';
import { FailoverCluster } from './failover-cluster.js';
import { preparedServers } from './prepared-servers.js';

export const whyNoSmallDisks = process.getuid?.() === 0 ? false : 'mounting a file system needs root';

const diskSegments = 24;

export class SmallWalDisks {
  readonly #mounts = new Map<string, string>();
  #three: FailoverCluster | null = null;

  get three(): FailoverCluster {
    return this.#three ?? assert.fail('the cluster was not created');
  }

  /** The servers have the limit that `init` sets, and PostgreSQL's max_wal_size. Both exceed the disks. */
  async create(settings: ClusterOptions['settings'] = {}): Promise<void> {
    this.#three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: { wal_keep_size: '0', max_slot_wal_keep_size: '10GB', ...settings },
      makeServers: async (cluster, names) => {
        await (preparedServers().makeServers ?? makeServers)(cluster, names);
        for (const { name, server } of cluster.nodes) {
          const path = join(cluster.folder, `${name}-wal`);
          mkdirSync(path);
          execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${diskSegments * 16}m`, 'tmpfs', path]);
          this.#mounts.set(name, path);
          await server.stop();
          execFileSync('mv', [join(server.dataDirectory, 'pg_wal'), join(path, 'wal')]);
          symlinkSync(join(path, 'wal'), join(server.dataDirectory, 'pg_wal'));
          await server.start();
        }
      },
    });
    await this.three.untilStreamingBySlot();
  }

  pathOf({ name }: TestNode): string {
    return this.#mounts.get(name) ?? assert.fail();
  }

  /** Writes one segment of WAL. Then waits until each of `spared` has room for some more. */
  async writeSegment(master: TestNode, spared: readonly TestNode[]): Promise<void> {
    await master.server.query(`select pg_logical_emit_message(false, 'test', 'x'), pg_switch_wal()`);
    await this.untilSpaceFor(6, master, spared);
  }

  /**
   * Waits until each of `nodes` has the master's WAL, and room for `segments` more. A standby that lags would fill
   * its disk while it catches up. If the workers free no WAL, the wait fails.
   */
  async untilSpaceFor(segments: number, master: TestNode, nodes: readonly TestNode[]): Promise<void> {
    const [row] = await master.server.query<{ lsn: string; file: string }>(
      'select lsn::text, pg_walfile_name(lsn) as file from pg_current_wal_flush_lsn() as lsn',
    );
    const { lsn, file } = row ?? assert.fail();
    for (const node of nodes) {
      const replayed = 'select where pg_last_wal_replay_lsn() >= $1 or not pg_is_in_recovery()';
      const hasWal = async () => (await node.server.poll(replayed, [lsn])).length > 0;
      await until(`${node.name} has replayed the WAL`, hasWal, 60_000, 20);
      const hasSpace = () => {
        const names = readdirSync(join(node.server.dataDirectory, 'pg_wal'));
        const used = names.filter((name) => /^[0-9A-F]{24}$/.test(name) && name.slice(8) <= file.slice(8));
        return used.length <= diskSegments - segments;
      };
      await until(`${node.name} has room for WAL`, hasSpace, 60_000, 20);
    }
  }

  async writeDisks(count: number, master: TestNode, spared: readonly TestNode[]): Promise<void> {
    for (let i = 0; i < count * diskSegments; i++) await this.writeSegment(master, spared);
  }

  async remove(): Promise<void> {
    for (const { worker, server } of this.#three?.cluster.nodes ?? []) {
      worker.killNow();
      server.kill();
    }
    for (const path of this.#mounts.values()) spawnSync('umount', ['-l', path]);
    await this.#three?.remove();
  }
}

/** The slots that this node's worker has reported as given up. */
export function givenUpBy({ worker }: TestNode, since: number): readonly unknown[] {
  return worker
    .decisions(since)
    .flatMap(({ reason, fields }) => (reason === 'slot-given-up' ? [fields['slot']] : []));
}

/** The slots that hold WAL on this server. */
export async function holdingSlots({ server }: TestNode): Promise<readonly string[]> {
  const sql = 'select slot_name as name from pg_replication_slots where restart_lsn is not null order by 1';
  return (await server.query<{ name: string }>(sql)).map(({ name }) => name);
}
