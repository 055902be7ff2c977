/** A Compose project of the last release takes this version, while an application writes through its pool. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { ComposeProject, composeFile } from '../support/compose.js';
import { packageFolder } from '../support/extension-files.js';
import { applicationSql, errorsDuring } from '../support/pool-client.js';

const poolPort = 6432;
let project: ComposeProject;

before(async () => {
  const show = ['-C', packageFolder, 'show', '68cdf695:deploy/container/compose.yaml'];
  project = await ComposeProject.prepare({ 'compose.yaml': execFileSync('git', show, { encoding: 'utf8' }) });
  await project.loadReleasedImage('0.9.0');
  await project.compose('up', '--wait');
  await project.sql(await project.master(), applicationSql);
  await project.untilPoolIsListed(true);
});
after(() => project?.box.stop());

test('the nodes of 0.9.0 are replaced behind the old pool without an error', (context) =>
  project.withLogs(async () => {
    const version = () => project.sql('n1', 'select pgkeeper.version()');
    assert.equal(await version(), '0.9.0');
    project.write('compose.yaml', readFileSync(composeFile, 'utf8'));
    const errors = await errorsDuring(context, project.application(poolPort, 'disable'), async () => {
      const second = await project.shell('docker compose run --rm --no-deps n1');
      assert.equal(second.status, 4, second.stderr);
      assert.match(second.stderr, /another pgkeeper run uses/);
      for (const service of ['n3', 'n2', 'n1', 'db'])
        await project.compose('up', '--wait', '--no-deps', service);
      await until(
        'the objects are new',
        async () => project.image.endsWith(`:${await version()}`),
        60_000,
        1000,
      );
    });
    assert.deepEqual(errors, []);
  }));

test('the new pool hides a switchover, and check passes', (context) =>
  project.withLogs(async () => {
    await assert.rejects(project.exec('n1', 'pgkeeper', 'check'));
    await project.compose('up', '--wait', '--no-deps', 'pool');
    assert.equal(await project.inspect('pool', '{{.Config.Image}}'), project.image);
    await project.untilPoolIsListed(true);
    const switchOver = () => project.exec('n1', 'pgkeeper', 'switchover');
    assert.deepEqual(await errorsDuring(context, project.application(poolPort, 'disable'), switchOver), []);
    await until('check passes', () => project.exec('n1', 'pgkeeper', 'check').then(() => true), 60_000, 1000);
  }));
