/** For each kind of damage to a repository, the restore test gives the result of a recovery on an empty host. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { freePort } from '../../../../src/testbed/free-port.js';
import { freshFolder } from '../../../../src/testbed/owned-folder.js';
import { until } from '../../../../src/testbed/until.js';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { argumentsOf, NewHost } from '../../../support/new-host.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { restore } from '../../../support/restore-copy.js';
import { SetupHost } from '../../../support/setup-host.js';

type Undo = () => unknown;

interface Damage {
  readonly what: string;
  /** What both commands say when they fail. Null if both must succeed. */
  readonly failure: RegExp | null;
  readonly apply: () => Promise<Undo> | Undo;
  readonly beforeRecovery?: () => Promise<unknown>;
  /** Gets the messages of the test and of the recovery. */
  readonly inspect?: (ofTest: string, ofRecovery: string) => Promise<void> | void;
}

describe('a damaged repository', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new BackedUpCluster();
  const { n1, backups, folder } = cluster;
  const [host, spare] = [new NewHost(folder), new SetupHost(folder, 'spare')];
  const command = `${backups.tool} --pg1-path=%d restore`;
  const committed: string[] = [];
  let [full, newest, segment] = ['', '', ''];

  after(async () => {
    await Promise.all([host.remove(), spare.remove()]);
    await cluster.remove();
  });

  async function commit(): Promise<void> {
    committed.push(String(committed.length).padStart(3, '0'));
    await cluster.master.query('insert into t values ($1)', [committed.at(-1)]);
  }

  function hide(...paths: readonly string[]): Undo {
    assert.ok(paths.length > 0);
    const places = paths.map((path, i) => [path, join(folder, `hidden-${i}`)] as const);
    for (const [path, place] of places) renameSync(path, place);
    return () => places.map(([path, place]) => renameSync(place, path));
  }

  function rewrite(path: string | undefined, change: (bytes: Buffer) => Buffer): Undo {
    const bytes = readFileSync(path ?? assert.fail());
    writeFileSync(path ?? '', change(Buffer.from(bytes)));
    return () => writeFileSync(path ?? '', bytes);
  }

  /** A restore by hand on a spare host, which keeps the cluster's archive_command. */
  async function startTrial(...options: readonly string[]): Promise<Undo> {
    await cluster.untilArchived(await cluster.switchWal());
    freshFolder(folder, spare.name);
    await backups.shell(`${backups.tool} --pg1-path=${spare.data} ${options.join(' ')} restore`);
    const settings = `port = ${await freePort('127.0.0.1')}\nshared_preload_libraries = ''\nsynchronous_standby_names = ''\n`;
    writeFileSync(join(spare.data, 'postgresql.auto.conf'), settings, { flag: 'a' });
    await spare.pgCtl('start', '-l', join(spare.data, 'trial.log'));
    await until(
      'the trial has archived its history',
      () => cluster.filesLike(/00000002\.history$/)[0],
      60_000,
    );
    return async () => {
      await spare.remove();
      for (const path of [spare.data, ...cluster.filesLike(/^archive\/main\/[^/]+\/00000002[^/]*$/)])
        rmSync(path, { recursive: true });
    };
  }

  const writeInTrial = (): Promise<unknown> =>
    spare.query("set default_transaction_read_only = off; commit; insert into t values ('trial')");

  const damages: readonly Damage[] = [
    {
      what: 'none',
      failure: null,
      apply: () => () => undefined,
      inspect: (ofTest, ofRecovery) => assert.doesNotMatch(ofTest + ofRecovery, /warning/),
    },
    {
      what: 'a trial restore has archived a timeline',
      failure: null,
      apply: async () => {
        const undo = await startTrial();
        await writeInTrial();
        await spare.pgCtl('stop');
        return undo;
      },
      inspect: async (ofTest, ofRecovery) => {
        for (const text of [ofTest, ofRecovery]) assert.match(text, /WAL of timeline 2 .* a trial restore/);
        await host.pgCtl('stop');
        await succeeds(host.run(argumentsOf(/^warning: .*timeline 2.*/m.exec(ofRecovery)?.[0])));
        assert.deepEqual(await host.rows(), [...committed.slice(0, -1), 'trial']);
      },
    },
    {
      what: 'a trial restore was killed, and has archived only a history file',
      failure: null,
      apply: async () => {
        const undo = await startTrial();
        await spare.crash();
        return undo;
      },
    },
    {
      what: 'a trial restore of an earlier time outlives the cluster',
      failure: null,
      apply: () => startTrial('--type=immediate', '--target-action=promote'),
      beforeRecovery: async () => {
        await writeInTrial();
        await spare.pgCtl('stop');
      },
    },
    {
      what: 'the history file of a trial restore is removed, and its segments are not',
      failure: /but no 00000002\.history/,
      apply: async () => {
        const undo = await startTrial();
        await writeInTrial();
        await spare.pgCtl('stop');
        rmSync(cluster.filesLike(/00000002\.history$/)[0] ?? '');
        return undo;
      },
    },
    { what: 'a segment is missing', failure: /the archive has a gap/, apply: () => hide(segment) },
    {
      what: 'a segment is cut short',
      failure: /the archive has a gap|is damaged|has failed for/,
      apply: () => rewrite(segment, (bytes) => bytes.subarray(0, bytes.length / 2)),
    },
    {
      what: 'a file of the full backup has changed',
      failure: /cannot be used/,
      apply: () =>
        rewrite(cluster.filesLike(new RegExp(`${full}/bundle/1$`))[0], (bytes) => bytes.fill(7, 100, 200)),
    },
    {
      what: 'the newest backup has lost its folder',
      failure: /cannot be used/,
      apply: () => hide(join(backups.repository, 'backup/main', newest)),
      inspect: async (_, ofRecovery) => {
        await succeeds(host.run(argumentsOf(/To use an older backup:\n(.*)/.exec(ofRecovery)?.[1])));
        assert.deepEqual(await host.rows(), committed);
      },
    },
    {
      what: 'the full backup has lost its folder',
      failure: /cannot be used/,
      apply: () => hide(join(backups.repository, 'backup/main', full)),
    },
    {
      what: 'the catalogue is missing',
      failure: /does not show the stanza/,
      apply: () => hide(...cluster.filesLike(/backup\.info(\.copy)?$/)),
    },
    {
      what: "the history file of the cluster's timeline is missing",
      failure: /but no 00000002\.history|does not get/,
      apply: async () => {
        // After a crash, the node promotes itself again.
        await n1.switchOff();
        await n1.boot();
        if (!n1.workerRuns) n1.startWorker();
        await until('timeline 2 has its marker', () => cluster.filesLike(/00000002\.pgkeeper$/)[0], 60_000);
        await cluster.untilArchived(await cluster.switchWal());
        await n1.killWorker();
        return hide(...cluster.filesLike(/00000002\.history$/));
      },
    },
    {
      what: "the history file and the first ten segments of the cluster's timeline are missing",
      failure: /but no 00000002\.history|does not get/,
      apply: async () => {
        const segments = (): readonly string[] => cluster.filesLike(/\/00000002[0-9A-F]{16}-[^/]+$/);
        while (segments().length < 10) {
          await commit();
          await cluster.untilArchived(await cluster.switchWal());
        }
        return hide(...cluster.filesLike(/00000002\.history$/), ...segments());
      },
    },
  ];

  cluster.step('the cluster has two backups', async () => {
    // pgBackRest would try a damaged file again after 15 s.
    writeFileSync(join(folder, 'pgbackrest.conf'), 'job-retry=0\n', { flag: 'a' });
    await cluster.create(1);
    await n1.query('create table t (v text)');
    [full = ''] = cluster.labels();
    newest = await cluster.backUp();
    await commit();
    segment = await cluster.untilArchived(await cluster.switchWal());
    await until('the timeline has its marker', () => cluster.filesLike(/00000001\.pgkeeper$/)[0], 60_000);
    // The worker would repair some of the damage.
    await n1.killWorker();
  });

  for (const { what, failure, apply, beforeRecovery, inspect } of damages)
    cluster.step(what, async () => {
      const undo = await apply();
      try {
        await commit();
        const tested = await restore(cluster.master, 'test');
        await beforeRecovery?.();
        const recovered = await host.restore(command);
        if (failure === null) {
          assert.deepEqual([tested.code, recovered.code], [0, 0], tested.err + recovered.err);
          assert.deepEqual(await host.rows(), committed);
        } else
          for (const { code, err } of [tested, recovered]) {
            assert.equal(code, 1, err);
            assert.match(err.replaceAll(/\s+/g, ' '), failure);
            assert.ok(!existsSync(join(host.data, 'PG_VERSION')));
          }
        await inspect?.(tested.err, recovered.err);
      } finally {
        await host.empty();
        await undo();
      }
    });

  cluster.step('a page that was damaged before the backup does not cost the other tables', async () => {
    await n1.query('create table broken as select 1 as id');
    await n1.query('vacuum freeze broken');
    await n1.query('checkpoint');
    const [{ path }] = await n1.query("select pg_relation_filepath('broken') as path");
    rewrite(join(n1.data, path), (bytes) => bytes.fill(7, 5000, 5010));
    await backups.on(n1, '--type=full backup');
    await commit();
    await cluster.untilArchived(await cluster.switchWal());
    const { err } = await succeeds(host.restore(command));
    assert.match(err, /has found damaged pages/);
    assert.deepEqual(await host.rows(), committed);
  });
});
