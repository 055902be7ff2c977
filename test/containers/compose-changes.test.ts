/** A Compose project meets mistakes in `.env`. A client writes throughout. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { until } from '../../src/testbed/until.js';
import { ComposeProject } from '../support/compose.js';

const values =
  'POSTGRES_USER=shop\nPOSTGRES_PASSWORD=old\nPGKEEPER_SET="work_mem=9MB\nshared_buffers=32MB"\n';
let project: ComposeProject;

before(async () => {
  project = await ComposeProject.prepare({ '.env': values });
  await project.compose('up', '--wait');
  await project.startClient();
  await project.untilWhole();
});
after(() => project?.box.stop());

/** The loop of the manual. */
async function replaceInTurn(): Promise<void> {
  for (const service of ['n3', 'n2', 'n1', 'db', 'pool'])
    await project.compose('up', '--wait', '--no-deps', service);
}

test('a wrong setting halts a rolling change at its first node', () =>
  project.withLogs(async () => {
    project.write('.env', `${values}PGKEEPER_SET=work_mem=9Mi\n`);
    await assert.rejects(replaceInTurn(), /--no-deps n3 exited with 1/);
    assert.match(await project.log('n3'), /work_mem/);
    await project.untilWritten();
    project.write('.env', values);
    await replaceInTurn();
    await project.untilWhole();
  }));

for (const mistake of ['work_men=9MB', 'work_mem 9MB', 'shared_preload_libraries=pg_stat_statement'])
  test(`a plain up with the setting "${mistake}" fails, and the cluster serves with the former settings`, () =>
    project.withLogs(async () => {
      project.write('.env', `${values}PGKEEPER_SET=${mistake}\n`);
      await assert.rejects(project.compose('up', '--wait'), /exited with 1.*(unhealthy|exited)/s);
      await project.untilWritten();
      const master = await project.master();
      assert.equal(await project.sql(master, 'show work_mem'), '9MB');
      await until('the health check gives the reason', async () =>
        /not applied/.test(await project.inspect(master, '{{json .State.Health}}')),
      );
    }));

test('mistakes in the other variables leave the nodes running', () =>
  project.withLogs(async () => {
    // The first line replaces all nodes. The sandbox lacks that address.
    for (const mistake of [
      'POSTGRES_USER=sh op\nPOSTGRES_DB=x\nPOSTGRES_PASSWORD=x\nPOSTGRES_INITDB_ARGS=--typo\nLISTEN_ADDRESS=10.83.0.9',
      'WRITE_PORT=54x32',
      'PGKEEPER_IMAGE=localhost/pgkeeper:typo',
    ]) {
      project.write('.env', `${values}${mistake}\n`);
      await assert.rejects(project.compose('up', '--wait'), /exited with/);
      await project.untilInService();
    }
    project.write('.env', values);
    await project.compose('up', '--wait');
    await project.untilWhole();
  }));
