/** `backup setup` beyond a folder: the flags and the secrets file, the other nodes, and pgBackRest's errors. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { secretDigest } from '../../../src/backup/setup/config-file.js';
import {
  formatConfig,
  optionsOf,
  originOf,
  parseConfig,
  repositoryOf,
} from '../../../src/backup/setup/config-text.js';
import type { NodeFacts } from '../../../src/backup/setup/nodes.js';
import { readRepositoryFlags } from '../../../src/backup/setup/repository-choice.js';
import {
  completeOptions,
  givenOptions,
  missingSecrets,
  parseSecrets,
  refuseMisreadPassphrase,
} from '../../../src/backup/setup/s3-options.js';
import { backupCommandFor, planSettings, setupLine } from '../../../src/backup/setup/settings.js';
import { type RemoteView, sharingRemote } from '../../../src/backup/setup/sharing.js';
import { summaryOf } from '../../../src/process/backup-output.js';

const repository = 's3://bucket/shop';
const secretsOf = (text: string) => parseSecrets(Buffer.from(text));
const optionsFor = (s3Endpoint: string, text = '', url = repository) =>
  completeOptions(givenOptions(url, { s3Endpoint, s3Region: 'r' }, secretsOf(text)), new Map());
const fileWith = (passphrase: string): string =>
  formatConfig({
    ...{
      repository,
      dataDirectory: '/d',
      port: null,
      socketFolder: null,
      retention: [],
      own: [],
      isProvisional: false,
    },
    storage: optionsFor('store:9000', `repo1-cipher-pass=${passphrase}`),
  });

test('a secrets file is read as editors save it, and no error repeats a value', () => {
  const text = '\ufeff# keys\r\n[global]\r\n repo1-s3-key = a \r\n\r\nrepo1-cipher-pass=b=#c';
  const expected = new Map([
    ['repo1-s3-key', 'a'],
    ['repo1-cipher-pass', 'b=#c'],
  ]);
  for (const encoding of ['utf8', 'utf16le'] as const)
    assert.deepEqual(parseSecrets(Buffer.from(text, encoding)), expected);
  assert.deepEqual(missingSecrets(expected), ['repo1-s3-key-secret']);
  for (const bad of [
    'hush',
    'AWS_SECRET_ACCESS_KEY=hush',
    'repo2-s3-key=hush',
    'repo1-s3-key=',
    'repo1-s3-key="hush"',
    'repo1-s3-key=“hush”',
    'repo1-retention-full=30 # hush',
    'repo1-s3-key=hush\0',
    'repo1-s3-key=hush\nrepo1-s3-key=b',
    'repo1-s3-bucket=hush',
    'repo1-cipher-type=none',
    'repo1-s3-endpoint=https://me:hush@store',
  ])
    assert.throws(
      () => optionsFor('store', bad),
      ({ message }: Error) => message.includes('--secrets-file') && !message.includes('hush'),
      bad,
    );
});

test('a new repository gets no passphrase that would be misread, and an existing one opens with it', () => {
  const of = (value: string) => secretsOf(`repo1-cipher-pass=${value}`);
  for (const [value, cause] of [
    ['hush  # in the safe', /has a comment/],
    ['"hush" ; in the safe', /has a comment/],
    ['"hush"', /has quotes/],
    ['‘hush’', /has quotes/],
    ['PASSPHRASE', /placeholder/],
    ['...', /placeholder/],
    ['$(cat hush)', /no shell reads it/],
  ] as const) {
    assert.equal(of(value).get('repo1-cipher-pass'), value);
    assert.throws(
      () => refuseMisreadPassphrase(of(value)),
      ({ message }: Error) => cause.test(message) && !message.includes('hush'),
    );
  }
  for (const value of ["it's a $ecret#1", 'q/8+Zz;=', '"a" and b']) refuseMisreadPassphrase(of(value));
});

test('the endpoint decides how a bucket is addressed', () => {
  const of = (endpoint: string, url?: string) =>
    ['endpoint', 'uri-style'].map((name) => optionsFor(endpoint, '', url).get(`repo1-s3-${name}`));
  assert.deepEqual(of('https://s3.amazonaws.com:443/'), ['s3.amazonaws.com', 'host']);
  assert.deepEqual(of('s3.amazonaws.com', 's3://my.bucket'), ['s3.amazonaws.com', 'path']);
  assert.deepEqual(of('https://Store:9000'), ['store:9000', 'path']);
  for (const bad of ['https://store/bucket', 'ftp://store', 'store:99999', ''])
    assert.throws(() => of(bad), /--s3-endpoint/);
  for (const bad of ['s3://', 's3://me:hush@b/p', 's3://b/../p', 's3://b/p\nrepo1-host=h'])
    assert.throws(() => of('store', bad), /--repository/);
  assert.throws(() => readRepositoryFlags({ repository: '/mnt', s3Region: 'r' }), /--s3-region needs/);
});

test("our file's secrets stay for another path, and never go to another endpoint", () => {
  const text = fileWith('p');
  const content = parseConfig(text);
  assert.deepEqual([text, `${text}repo2-path=/b\n`].map(originOf), ['ours', 'edited']);
  assert.match(setupLine(content), /shop --s3-endpoint store:9000 --s3-region r --s3-uri-style path$/);
  const storage = new Map([...content.storage, ['repo1-storage-verify-tls', 'n']]);
  assert.match(
    setupLine({ ...content, storage }),
    /--secrets-file "\$\{SECRETS_FILE:\?.* repo1-storage-verify-tls\}"$/,
  );
  const passphraseAfter = (flags: object) =>
    completeOptions(givenOptions('s3://bucket/copy', flags, new Map()), content.storage).get(
      'repo1-cipher-pass',
    );
  assert.equal(passphraseAfter({}), 'p');
  assert.equal(passphraseAfter({ s3Endpoint: 'elsewhere', s3Region: 'r' }), undefined);
  assert.throws(() => passphraseAfter({ s3Endpoint: 'elsewhere' }), /needs --s3-endpoint and --s3-region/);
});

test("a node counts once it has left its mark, or has the user's file for the same storage", () => {
  const sharing = (text: string, more: Partial<RemoteView> = {}): number => {
    const node = { name: 'n1', dataDirectory: '/d', config: { path: '', text } } as NodeFacts;
    const facts = { hasAdditions: false, hasStanza: true, isArchiving: false, hasMark: () => true };
    return sharingRemote([node], { repository, text: fileWith('p'), textBefore: '', ...facts, ...more })
      .length;
  };
  const [same, other] = [fileWith(secretDigest('p')), fileWith(secretDigest('q'))];
  const unmarked = { hasStanza: false, hasMark: () => false };
  assert.equal(sharing(same), 1);
  assert.equal(sharing(''), 0);
  assert.equal(sharing('[global]\n', { hasAdditions: true }), 1);
  assert.throws(() => sharing(other, unmarked), /passphrase differs/);
  assert.equal(sharing(other, { ...unmarked, textBefore: fileWith('q') }), 0);
  assert.throws(() => sharing(same, unmarked), /do not share/);
  assert.equal(sharing(same, { ...unmarked, textBefore: fileWith('p') }), 0);
  assert.equal(sharing(`${same}pg1-user=backup\n`, unmarked), 1);
  assert.equal(sharing(`${same}repo1-s3-endpoint=elsewhere\n`, unmarked), 0);
});

test('a repository host takes the backups', () => {
  const of = (lines: string) => optionsOf(`[global]\n${lines}`);
  assert.equal(repositoryOf(of('repo1-type=sftp\nrepo1-sftp-host=nas\nrepo1-path=/b')), 'sftp://nas/b');
  assert.match(
    backupCommandFor(of('repo1-host=nas\nrepo1-host-port=2222')) ?? '',
    /^ssh -tt -p 2222 '?pgbackrest@nas'? pgbackrest --stanza=main .*backup$/,
  );
  const plan = planSettings([{ name: 'n1', settings: {} }], of('repo1-host=nas\nrepo1-host-type=tls'));
  assert.deepEqual([plan.backups, plan.lacksBackups], [{}, true]);
});

test("an HTTP error keeps the storage's answer, without the access key", () => {
  const output = `ERROR: [039]: HTTP request failed with 403 (Forbidden):\n*** Path/Query ***:\nGET /\n<Error><Code>InvalidAccessKeyId</Code><Message>No such key.</Message><AWSAccessKeyId>hush</AWSAccessKeyId></Error>`;
  assert.equal(
    summaryOf(output),
    'ERROR: [039]: HTTP request failed with 403 (Forbidden): InvalidAccessKeyId: No such key.',
  );
});
