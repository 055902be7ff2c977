/** A cluster from `init` and `join` whose worker backs it up with pgBackRest, with the retention of `backup setup`. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { defaultRetention } from '../../src/backup/setup/config-text.js';
import { until } from '../../src/testbed/until.js';
import { LoopbackCluster, succeeds } from './loopback-cluster.js';
import { PgBackRest } from './pgbackrest.js';
import { removeCopy, untilSynchronous } from './restore-copy.js';
import type { SetupHost } from './setup-host.js';

export class BackedUpCluster extends LoopbackCluster {
  readonly backups = new PgBackRest(this, defaultRetention.join('\n'));
  readonly archiveCommand: string;
  master = this.n1;

  /** Nothing is archived while the file `holdOf(node)` exists. */
  constructor(folder?: string) {
    super(folder);
    this.archiveCommand = `while [ -e "$PWD.hold" ]; do sleep 0.1; done; ${this.backups.tool} --pg1-path="$PWD" archive-push %p`;
  }

  holdOf({ data }: SetupHost): string {
    return `${data}.hold`;
  }

  /** Ends after the first backup. */
  async create(nodes: number, ...settings: readonly string[]): Promise<void> {
    const all = ['archive_mode=on', `archive_command=${this.archiveCommand}`, ...settings];
    await succeeds(this.init(...all.flatMap((one) => ['--set', one])));
    this.n1.startWorker();
    await this.backups.on(this.n1, 'stanza-create');
    for (const host of this.hosts.slice(1, nodes)) {
      await succeeds(this.join(host));
      host.startWorker();
    }
    await until(
      'n1 is master',
      async () => (await this.run(this.n1, 'role', '--is', 'master')).code === 0,
      60_000,
      500,
    );
    if (nodes > 1) await (nodes === 2 ? untilSynchronous(this.n1) : this.untilWhole());
    const node = '--pg1-path=%d --pg1-port=%p --pg1-socket-path="$(sed -n 5p %d/postmaster.pid)"';
    // No period begins during a test.
    const at = new Date(Date.now() - 6 * 3_600_000).toISOString().slice(11, 16);
    await this.set(`backup_at=${at}`, `backup_command=${this.backups.tool} ${node} --type=%v backup`);
    await this.until('the first backup is done', `select from pgkeeper.backups where state = 'done'`);
    await delay(1100);
  }

  async set(...values: readonly string[]): Promise<void> {
    await succeeds(this.run(this.master, 'set', ...values.map((one) => `pg_keeper.${one}`)));
  }

  /** Returns the label. The pause is there because the catalogue has whole seconds. */
  async backUp(...args: readonly string[]): Promise<string> {
    await succeeds(this.run(this.master, 'backup', 'now', ...args));
    await delay(1100);
    return this.labels().at(-1) ?? '';
  }

  labels(): readonly string[] {
    return readdirSync(join(this.backups.repository, 'backup/main'))
      .filter((name) => /^\d/.test(name))
      .sort();
  }

  /** The files of the repository whose path matches. */
  filesLike(pattern: RegExp): readonly string[] {
    const all = readdirSync(this.backups.repository, { recursive: true, encoding: 'utf8' });
    return all.filter((path) => pattern.test(path)).map((path) => join(this.backups.repository, path));
  }

  /** Completes a segment with a commit, and returns its name. */
  async switchWal(): Promise<string> {
    await this.master.query('select pg_current_xact_id()');
    return (await this.master.query('select pg_walfile_name(pg_switch_wal() - 1) as name'))[0].name;
  }

  async untilArchived(segment: string): Promise<string> {
    return until(
      `${segment} is archived`,
      () => this.filesLike(new RegExp(`${segment}-\\w+\\.zst$`))[0],
      60_000,
    );
  }

  /** Waits for a row on the master. */
  until(what: string, sql: string, timeoutMs = 120_000) {
    return until(what, async () => (await this.master.query(sql))[0], timeoutMs, 300);
  }

  async findings(): Promise<string> {
    const rows = await this.master.query("select message from pgkeeper.findings where topic = 'backup'");
    return rows.map(({ message }) => message).join('\n');
  }

  async untilFindings(pattern: RegExp): Promise<void> {
    await until(
      `the findings match ${pattern}`,
      async () => pattern.test(await this.findings()),
      90_000,
      500,
    );
  }

  /** Switches the master's host off, and waits for its successor. */
  async loseMaster(): Promise<SetupHost> {
    const old = this.master;
    await old.switchOff();
    const find = async (): Promise<SetupHost | null> => {
      for (const host of this.hosts)
        if (host !== old && host.workerRuns && (await this.run(host, 'role', '--is', 'master')).code === 0)
          return host;
      return null;
    };
    this.master = await until('a new master is elected', find, 90_000, 500);
    return old;
  }

  override async remove(): Promise<void> {
    for (const host of this.hosts) if (host.workerRuns) await host.killWorker();
    for (const host of this.hosts) await removeCopy(host);
    await super.remove();
  }
}
