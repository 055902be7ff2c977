/** Scheduled backups and `restore open` under systemd, as the manual gives them. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { dropAndRecover, untilBackups } from '../support/dropped-table.js';
import { manualBlock } from '../support/manual.js';
import { asPostgres, debian, PackagedCluster } from '../support/packaged-cluster.js';

const cluster = new PackagedCluster();
after(() => cluster.end());

const adapt = (text: string) => text.replaceAll('/17/', '/15/');
const shell = async (script: string) => (await cluster.untilWrites()).run(script);
const operator = { adapt, shell, sql: (query: string) => shell(`${asPostgres} psql -XqAtc "${query}"`) };

cluster.step('the first backup is taken at once', async () => {
  await cluster.install('new', [debian, debian, debian]);
  await cluster.onAll((host) =>
    host.run(`set -e; dpkg -i /srv/pgbackrest/*.deb
      install -d -o postgres /srv/share/backups; ln -s /srv/share/backups /mnt/backups`),
  );
  await cluster.untilWhole();
  for (const host of cluster.hosts) await host.run(manualBlock('backups.md', 'backup setup'));
  await untilBackups(operator, 1);
});

cluster.step('the master loses power', async () => {
  await cluster.assertFencedAtBoot((await cluster.untilWhole()).master);
});

cluster.step(
  'a table comes back, the new master takes a backup, and the client gets no error',
  async (note) => {
    const failed = await cluster.failedWritesDuring(async () => {
      note(await dropAndRecover(operator, 'orders'));
      await operator.shell('pgkeeper backup now');
    });
    assert.equal(failed, 0);
  },
);
