/** A former master's data are not deleted to make room for a copy, because they may hold the only copy of a commit. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { renameSync, statSync } from 'node:fs';
import { after, test } from 'node:test';
import { ServerPair } from '../../support/server-pair.js';
import { skipLoudly } from '../../support/skip.js';

const pair = new ServerPair();
let mountPoint: string | null = null;

after(async () => {
  // The server of a failed test may still use it.
  if (mountPoint !== null) {
    pair.standby.kill();
    execFileSync('umount', ['--lazy', mountPoint]);
  }
  await pair.remove();
});

/** Moves the data onto a file system that has room for more WAL, but not for a copy. */
function moveToSmallDisk(data: string): boolean {
  const { uid, gid } = statSync(data);
  const megabytes = Number.parseInt(execFileSync('du', ['-sm', data], { encoding: 'utf8' }), 10);
  renameSync(data, `${data}.moved`);
  const options = `X-mount.mkdir,size=${megabytes + 40}m,uid=${uid},gid=${gid},mode=700`;
  if (spawnSync('mount', ['-t', 'tmpfs', '-o', options, 'none', data]).status !== 0) return false;
  mountPoint = data;
  execFileSync('cp', ['-a', `${data}.moved/.`, data]);
  return true;
}

test('a rejoin keeps them, until the operator gives them up', async (context) => {
  // This setting rules out a rewind.
  await pair.create({ full_page_writes: 'off', wal_keep_size: '256MB' });
  await pair.master.query(
    'create table filler as select repeat(g::text, 200) from generate_series(1000, 36000) g',
  );
  const old = await pair.failOver((master) => master.query('insert into t values (1)'));
  if (!moveToSmallDisk(old.dataDirectory)) return skipLoudly(context, 'no tmpfs can be mounted');

  for (const options of [[], ['--copy']])
    await assert.rejects(
      pair.rejoin(...options),
      /may hold commits that the master lacks.*pgkeeper rejoin --copy --remove-old/,
    );
  await old.start();
  assert.deepEqual(await old.query('table t'), [{ g: 1 }]);

  const { detail } = await pair.rejoin('--copy', '--remove-old');
  assert.match(detail, /^fresh copy/);
  assert.deepEqual(await old.query('table t'), []);
});
