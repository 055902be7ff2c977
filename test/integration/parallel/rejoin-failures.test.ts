/** The worker's rejoin when a disk is small, when the server does not start, and when the programs fail. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { deposedMaster } from '../../support/deposed-master.js';
import { FailoverCluster, installation, stepsOn } from '../../support/failover-cluster.js';
import { backInCluster, deposed, lostWalFolder } from '../../support/former-master.js';
import { whyNoSmallDisks } from '../../support/small-wal-disks.js';

describe('a rejoin in trouble', { concurrency: false }, () => {
  let three: FailoverCluster;

  before(async () => {
    three = await FailoverCluster.create({ nodes: 3, syncNames: 'ANY 1 (n1, n2, n3)' });
  });

  after(async () => {
    await three.remove();
  });

  const step = stepsOn(() => three);

  /** Creates a directory of PostgreSQL's programs in which some are replaced by scripts. */
  function programsWith(name: string, scripts: Readonly<Record<string, string>>): string {
    const programs = join(three.cluster.folder, name);
    mkdirSync(programs);
    for (const program of new Set([...readdirSync(installation.binDirectory), ...Object.keys(scripts)])) {
      const script = scripts[program];
      if (script === undefined)
        symlinkSync(join(installation.binDirectory, program), join(programs, program));
      else writeFileSync(join(programs, program), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    }
    return programs;
  }

  step('the WAL that is set aside leaves room on its disk', async (context) => {
    if (whyNoSmallDisks) return context.skip(whyNoSmallDisks);
    const { old, next } = await deposedMaster(three, async (client) => {
      for (let i = 0; i < 3; i++)
        await client.query(`select pg_logical_emit_message(true, 'test', 'x'), pg_switch_wal()`);
    });
    const wall = Date.now();
    mkdirSync(lostWalFolder(old), { recursive: true });
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=40m', 'tmpfs', lostWalFolder(old)]);
    try {
      old.worker.start();
      const { fields } = await old.worker.untilDecision('wal-set-aside', wall, 60_000);
      const note = JSON.parse(readFileSync(join(String(fields['folder']), 'lost-wal.json'), 'utf8'));
      assert.equal(note.segments, 1);
      assert.ok(note.segmentsOverTheLimit >= 2);
      await backInCluster(three, old, next.name);
    } finally {
      execFileSync('umount', ['-l', lostWalFolder(old)]);
    }
  });

  step('if a rejoined server fails to start, the worker retries the start and not the rejoin', async () => {
    const { old, next } = await deposed(three, 1);
    const fixed = join(three.cluster.folder, 'mended');
    // backup_label is there from a rewind or copy until the first start.
    const { dataDirectory } = old.server;
    const pgCtl = `if [ -e '${dataDirectory}/backup_label' ] && [ "$1" != stop ] && [ ! -e '${fixed}' ]; then
  echo 'FATAL:  no key file' >> '${dataDirectory}/pgkeeper-start.log'; exit 1
fi
exec '${join(installation.binDirectory, 'pg_ctl')}' "$@"`;
    const wall = Date.now();
    old.worker.start(['--bin-directory', programsWith('programs-that-do-not-start', { pg_ctl: pgCtl })]);
    const reported = (code: string) => old.worker.decisions(wall).filter(({ reason }) => reason === code);
    await until('two more starts have failed', () => reported('server-start-failed').length >= 2);
    assert.match(reported('rejoin-failed')[0]?.msg ?? '', /does not start: .*FATAL: {2}no key file/);
    assert.match(reported('server-start-failed')[1]?.msg ?? '', /FATAL: {2}no key file/);
    writeFileSync(fixed, '');
    await backInCluster(three, old, next.name);
    assert.equal(reported('rejoin-started').length, 1);
  });

  step(
    'a failed rejoin leaves the node fenced, logs the reason, and is retried with growing delays',
    async () => {
      const { old, next } = await deposed(three, 1);
      const outOfOrder = 'echo "out of order" >&2; exit 1';
      const programs = programsWith('programs', { pg_rewind: outOfOrder, pg_basebackup: outOfOrder });
      const wall = Date.now();
      old.worker.start(['--bin-directory', programs]);
      const failures = await until('the rejoin has failed twice', () => {
        const found = old.worker.decisions(wall).filter(({ reason }) => reason === 'rejoin-failed');
        return found.length >= 2 ? found : null;
      });
      const pauses = failures.map(({ fields }) => Number(fields['retryMs']));
      assert.ok((pauses[1] ?? 0) > (pauses[0] ?? 0), pauses.join(', '));
      assert.match(failures[0]?.msg ?? '', /out of order/);
      const [row] = await until('the server runs between attempts', () =>
        old.server.query<{ standby: boolean; fenced: string }>(
          `select pg_is_in_recovery() as standby, current_setting('pg_keeper.fenced') as fenced`,
        ),
      );
      assert.deepEqual(row, { standby: true, fenced: 'on' });
      for (const name of ['pg_rewind', 'pg_basebackup']) {
        rmSync(join(programs, name));
        if (existsSync(join(installation.binDirectory, name)))
          symlinkSync(join(installation.binDirectory, name), join(programs, name));
      }
      await backInCluster(three, old, next.name);
      const folders = readdirSync(lostWalFolder(old)).map((name) =>
        join(lostWalFolder(old), name, 'lost-wal.json'),
      );
      const notes = folders.map((path) => readFileSync(path, 'utf8'));
      assert.equal(new Set(notes).size, notes.length, 'the same lost WAL is set aside only once');
    },
  );
});
