/** The settings that `init` adds for the pool and the backups, and what `join` takes from another node's file. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { secretDigest } from '../../../src/backup/setup/config-file.js';
import { archiveCommand } from '../../../src/backup/setup/settings.js';
import { firstSettings } from '../../../src/setup/host-setup/first-settings.js';
import { refuseOtherPassphrase, repositoryFlagsIn } from '../../../src/setup/host-setup/master-repository.js';

const newServer = { files: {}, lacksArchiver: false };

test('init stores the parts, and keeps those of an earlier run', () => {
  assert.deepEqual(firstSettings(['pool'], newServer, {}).added, { 'pg_keeper.host_setup': 'pool' });
  const earlier = { ...newServer, files: { 'pg_keeper.host_setup': 'backups' } };
  assert.deepEqual(firstSettings(['pool'], earlier, {}).added, { 'pg_keeper.host_setup': 'pool, backups' });
});

test('a repeated init adds only archive_mode, and only while the restart is still to come', () => {
  const files = firstSettings(['pool', 'backups'], newServer, {}).added;
  assert.deepEqual([files['archive_mode'], files['archive_command']], ['on', archiveCommand]);
  assert.deepEqual(firstSettings(['pool', 'backups'], { files, lacksArchiver: false }, {}).added, {});
  assert.deepEqual(firstSettings(['backups'], { files, lacksArchiver: true }, {}).added, {
    archive_mode: 'on',
  });
});

test("init keeps the user's values, and refuses those that leave no archive", () => {
  const given = { 'pg_keeper.restore_test_every': '0' };
  const { added } = firstSettings(['backups'], { ...newServer, files: { archive_timeout: '1min' } }, given);
  assert.deepEqual(['archive_timeout' in added, 'pg_keeper.restore_test_every' in added], [false, false]);
  assert.throws(
    () => firstSettings(['backups'], newServer, { archive_mode: 'off' }),
    /turns off the archive/,
  );
  const own = { ...newServer, files: { archive_command: 'cp %p /wal' } };
  assert.throws(() => firstSettings(['backups'], own, {}), /archive_command of your own/);
});

function s3File(changes: Readonly<Record<string, string>> = {}): string {
  const options = {
    type: 's3',
    's3-bucket': 'b',
    path: '/shop',
    's3-endpoint': 's3.test:9000',
    's3-region': 'eu',
    's3-uri-style': 'path',
    ...changes,
  };
  return ['[global]', ...Object.entries(options).map(([name, value]) => `repo1-${name}=${value}`)].join('\n');
}

test('join takes only the place of a bucket', () => {
  assert.deepEqual(
    repositoryFlagsIn('n1', s3File({ 'storage-verify-tls': 'n', 'storage-ca-file': '/etc/shadow' })),
    {
      repository: 's3://b/shop',
      s3Endpoint: 's3.test:9000',
      s3Region: 'eu',
      s3UriStyle: 'path',
    },
  );
});

test('join refuses a place that is not valid', () => {
  const changes = [
    { path: '/../x' },
    { 's3-bucket': '' },
    { 's3-endpoint': 'me@s3.test' },
    { 's3-region': 'a b' },
    { 's3-uri-style': 'x' },
    { type: 'sftp' },
  ];
  for (const text of [
    ...changes.map(s3File),
    '[global]\nrepo1-path=relative',
    '[global]\nrepo1-path=/a\u001bb',
  ])
    assert.throws(() => repositoryFlagsIn('n1', text), /file on n1 names no valid repository/, text);
});

test("join compares the passphrase with the digest of the master's", () => {
  const text = s3File({ 'cipher-pass': secretDigest('right') });
  const check = (passphrase: string) => () =>
    refuseOtherPassphrase('n1', text, new Map([['repo1-cipher-pass', passphrase]]));
  assert.doesNotThrow(check('right'));
  assert.throws(check('wrong'), /differs from that of n1/);
});
