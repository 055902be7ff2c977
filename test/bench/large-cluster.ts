/** Three hosts as the guide sets them up, with many databases, roles, client rules, tables and archived WAL files. */
import assert from 'node:assert/strict';
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { segmentName } from '../../src/process/copy/wal-files.js';
import { runShell } from '../../src/process/run-command.js';
import { freshFolder } from '../../src/testbed/owned-folder.js';
import { etc, installPackages, write } from '../support/backup-hosts.js';
import { LoopbackCluster } from '../support/loopback-cluster.js';
import { installation } from '../support/setup-host.js';

const segmentBytes = 2 ** 24;
const range = (count: number): readonly number[] => Array.from({ length: count }, (_, i) => i);
const segment = (number: number): string => segmentName(1, BigInt(number * segmentBytes), segmentBytes);

export class LargeCluster extends LoopbackCluster {
  readonly repository = freshFolder(this.folder, 'repository');
  readonly size;

  /** With a `share` of 0, it is the small cluster. */
  constructor(share: number) {
    super();
    const part = (count: number): number => Math.round(count * share);
    this.size = {
      databases: part(300),
      roles: part(200),
      rules: part(1000),
      tables: part(50_000),
      segments: part(50_000),
    };
  }

  /** Runs as the owner of the servers, with PostgreSQL's programs. */
  async shell(command: string): Promise<string> {
    const line = `cd ${this.folder} && PATH=${installation.binDirectory}:$PATH && ${command}`;
    const { ok, output } = await runShell(line, { timeoutMs: 3_600_000, asOwnerOf: this.folder });
    assert.ok(ok, output);
    return output;
  }

  /** Leaves a running server on n1. Half of the tables are in one database, and the others are spread over all. */
  async fill(): Promise<void> {
    const { n1, size } = this;
    for (const host of this.hosts) await installPackages(this, host);
    const start = (options = ''): string => `pg_ctl start -D ${etc(n1)} -l n1.server -o '${options}'`;
    await this.shell(`initdb -N -k -D ${n1.data} && pg_resetwal -l ${segment(size.segments + 1)} ${n1.data}`);
    await this.shell(start('-F -c wal_level=minimal -c max_wal_senders=0 -B 256MB'));
    const tables = (from: number, count: number): string =>
      range(count)
        .map(
          (i) =>
            `create table t${from + i} (id int primary key); grant select on t${from + i} to r${i % size.roles};`,
        )
        .join('\n');
    const each = Math.floor(size.tables / 2 / (size.databases || 1));
    const script = [
      ...range(size.roles).map((i) => `create role r${i} login password 'r${i}';`),
      ...range(size.databases).map((i) => `create database d${i} owner r${i % size.roles};`),
      ...range(size.databases).map(
        (i) =>
          `\\c d${i}\n${tables(0, each)}\n${i === 0 ? tables(each, size.tables - each * size.databases) : ''}`,
      ),
    ];
    write(join(this.folder, 'fill.sql'), script.join('\n'));
    await this.shell(
      `psql -Xq -v ON_ERROR_STOP=1 -h ${this.folder} -p ${this.portOf(n1)} -f fill.sql postgres`,
    );
    await this.shell(`pg_ctl stop -t 600 -D ${etc(n1)} && sync -f . && ${start()}`);
  }

  /** Empty files stand in for the WAL before the first backup. pgkeeper lists them, and never reads them. */
  async fillArchive(): Promise<void> {
    const [archive = ''] = readdirSync(join(this.repository, 'archive/main')).filter((name) =>
      /^\d/.test(name),
    );
    const names = range(this.size.segments).map((i) => segment(i + 1));
    const list = join(this.folder, 'segments');
    write(list, names.map((name) => `${name.slice(0, 16)}/${name}-${'0'.repeat(40)}.zst\n`).join(''));
    await this.shell(
      `cd ${this.repository}/archive/main/${archive} && cut -c-16 ${list} | uniq | xargs -r mkdir -p && xargs -r touch < ${list}`,
    );
    rmSync(list);
  }

  /** The text of the client rules. Each `version` has other networks. */
  rules(version: number): string {
    const { rules, databases, roles } = this.size;
    const lines = range(rules).map(
      (i) => `host d${i % databases} r${i % roles} 10.${version}.${i >> 8}.${i % 256}/32 scram-sha-256\n`,
    );
    return `${lines.join('')}host all all 10.${version}.255.0/24 scram-sha-256\n`;
  }
}
