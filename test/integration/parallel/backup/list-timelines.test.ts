/** `backup list` with pgBackRest, after a trial restore by hand, and after the cluster has gone back in time. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { freePort } from '../../../../src/testbed/free-port.js';
import { until } from '../../../../src/testbed/until.js';
import { BackedUpCluster } from '../../../support/backed-up-cluster.js';
import { listed, listText, openListedTimes } from '../../../support/backup-list.js';
import { succeeds } from '../../../support/loopback-cluster.js';
import { whyNoPgBackRest } from '../../../support/pgbackrest.js';
import { now } from '../../../support/restore-copy.js';
import { installation, SetupHost } from '../../../support/setup-host.js';

describe('the timelines in backup list', { concurrency: false, skip: whyNoPgBackRest() }, () => {
  const cluster = new BackedUpCluster();
  const { n1, backups, folder } = cluster;
  const spare = new SetupHost(folder, 'spare');
  after(async () => {
    await spare.remove();
    await cluster.remove();
  });

  /** A listed time has whole seconds, so the row gets a second of its own. */
  async function addRow(name: string): Promise<void> {
    await delay(1100);
    await n1.query('insert into t values ($1)', [name]);
    await delay(1100);
    await cluster.untilArchived(await cluster.switchWal());
  }

  cluster.step('the period that the cluster has abandoned is apart, and opens', async () => {
    await cluster.create(1);
    await n1.query('create table t (name text)');
    await addRow('a');
    const target = await now(n1);
    await addRow('b');
    const abandoned = await cluster.backUp();
    await addRow('c');
    await n1.killWorker();
    await n1.switchOff();
    rmSync(n1.data, { recursive: true });
    const restore = ['--from-backup', `${backups.tool} --pg1-path=%d restore`, '--target-time', target];
    const archive = ['--set', 'archive_mode=on', '--set', `archive_command=${cluster.archiveCommand}`];
    await succeeds(cluster.init(...restore, ...archive));
    n1.startWorker();
    await until('the marker is archived', () => cluster.filesLike(/00000002\.pgkeeper$/)[0], 60_000);
    await addRow('d');
    const { backups: all, restorable, otherTimelines } = await listed(n1);
    assert.deepEqual(
      all.map(({ label, problem }) => [label === abandoned, problem]),
      [
        [false, null],
        [true, 'of an abandoned timeline'],
      ],
    );
    assert.deepEqual(
      restorable.map(({ end, isAbandoned }) => [end, isAbandoned]),
      [
        ['fork', false],
        ['archive', true],
        ['archive', false],
      ],
    );
    assert.deepEqual(otherTimelines, []);
    const found = await openListedTimes(
      n1,
      "select query_to_xml('table t', false, true, '') from pg_class where relname = 't'",
    );
    const [, ...names] = found.map((xml) => xml.match(/(?<=<name>)\w/g)?.join('') ?? '');
    // The abandoned period is printed last.
    assert.match(names.join(' '), /^a ad? ad a abc$/);
  });

  cluster.step("a trial restore's timeline is named, and gives no period", async () => {
    const before = (await listed(n1)).restorable.length;
    await backups.shell(`${backups.tool} --pg1-path=${spare.data} --set=${cluster.labels()[0]} restore`);
    const options = `-p ${await freePort('127.0.0.1')} -k ${spare.data} -c listen_addresses= -c shared_preload_libraries= -c synchronous_standby_names=`;
    const pgCtl = `${join(installation.binDirectory, 'pg_ctl')} -D ${spare.data}`;
    await backups.shell(`${pgCtl} -l ${spare.data}/trial.log -o '${options}' start`);
    await until('the spare server archives', () => cluster.filesLike(/00000003\.history$/)[0], 60_000);
    await backups.shell(`${pgCtl} stop`);
    await addRow('e');
    const { restorable, otherTimelines } = await listed(n1);
    assert.deepEqual([restorable.length, otherTimelines.map(({ timeline }) => timeline)], [before, [3]]);
    assert.match(await listText(n1), /warning: timeline 3 in the archive is not this cluster's/);
  });
});
