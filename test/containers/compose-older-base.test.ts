/** The image on Debian 12, whose PgBouncer is too old for the pool. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { ComposeProject } from '../support/compose.js';

test('Compose works without the pool, and says why there is none', async (context) => {
  const project = await ComposeProject.prepare(
    { '.env': 'PGKEEPER_IMAGE=localhost/pgkeeper:older-base\n' },
    'OLDER_BASE_IMAGE',
  );
  context.after(() => project.box.stop());
  await project.withLogs(async () => {
    await project.compose('up', '--wait');
    await project.startClient();
    await project.untilWhole();
    const reason = /needs PgBouncer 1\.22 or newer, and this \w+ has 1\.18.*Debian 13/s;
    assert.match(await project.log('pool'), reason);
    await assert.rejects(
      project.exec(
        'pool',
        'pgkeeper',
        'run-pool',
        '--target=db',
        '--sessions=73',
        '--password-file=/etc/hostname',
      ),
      reason,
    );
    await project.exec('n1', 'pgkeeper', 'switchover', await project.standby());
    await project.untilWhole();
    await until('check passes', () => project.exec('n1', 'pgkeeper', 'check').then(() => true), 30_000, 1000);
    assert.equal(await project.sql('n1', "select to_regrole('pgkeeper_pool') is null"), 't');
  });
});
