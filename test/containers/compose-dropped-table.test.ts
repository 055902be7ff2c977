/** Scheduled backups and `restore open` with Compose, as the manual gives them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ComposeProject } from '../support/compose.js';
import { dropAndRecover, scheduleBackups } from '../support/dropped-table.js';
import { manualBlock } from '../support/manual.js';
import { applicationSql, errorsDuring } from '../support/pool-client.js';

test('from an empty cluster to a recovered table, beside a client that gets no error', async (context) => {
  const project = await ComposeProject.prepare({
    'compose.override.yaml': manualBlock('compose-backups.md', 'x-backups'),
  });
  context.after(() => project.box.stop());
  const operator = {
    shell: async (script: string) => project.exec(await project.master(), 'sh', '-c', script),
    sql: async (query: string) => project.sql(await project.master(), query),
    adapt: (command: string) => command.replace(/sudo | -D \S+/g, ''),
  };
  await project.withLogs(async () => {
    await project.compose('up', '--wait');
    await operator.sql(applicationSql);
    await project.untilPoolIsListed(true);
    const errors = await errorsDuring(context, project.application(6432), async () => {
      await operator.shell(manualBlock('backups.md', 'stanza-create'));
      await scheduleBackups(operator);
      context.diagnostic(await dropAndRecover(operator, 'orders'));
    });
    assert.deepEqual(errors, []);
  });
});
