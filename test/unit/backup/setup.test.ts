/** The decisions of `backup setup`: whose file it is, the retention, the repository and the settings. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  defaultRetention,
  formatConfig,
  originOf,
  parseConfig,
} from '../../../src/backup/setup/config-text.js';
import {
  planFile,
  refuseOtherConfig,
  refuseWrongRepository,
  type Situation,
} from '../../../src/backup/setup/decision.js';
import { parseRepository } from '../../../src/backup/setup/folder.js';
import { isOnRootFileSystem, missingMount } from '../../../src/backup/setup/mounts.js';
import type { NodeFacts } from '../../../src/backup/setup/nodes.js';
import { recommendedLines } from '../../../src/backup/setup/own-options.js';
import { emptyRepository, parseInfo } from '../../../src/backup/setup/pgbackrest.js';
import {
  archiveCommand,
  backupSettings,
  planSettings,
  refuseOtherArchiver,
} from '../../../src/backup/setup/settings.js';
import { sharedBuffersAdvice } from '../../../src/cluster/diagnosis/prerequisites/shared-buffers.js';
import { extensionInstallLine } from '../../../src/text/extension-packages.js';

const debianFile = `[global]
repo1-path=/var/lib/pgbackrest
#repo1-retention-full=2
#repo1-cipher-pass=...
#repo1-cipher-type=aes-256-cbc

#[main]
#pg1-path=/var/lib/postgresql/13/main
`;

/** From the guide of 0.7.0. */
const guideFile = `[global]
repo1-path=/mnt/backups
repo1-retention-full=2
start-fast=y

[main]
pg1-path=/var/lib/postgresql/17/main
`;

const path = '/etc/pgbackrest.conf';
const place = {
  repository: '/mnt/backups',
  dataDirectory: '/var/lib/postgresql/17/main',
  port: null,
  socketFolder: null,
};
const used = { systemIdentifier: '7', archive: 'archive/main/17-1', isUsed: true };
const archiving = { archive_mode: 'on', archive_command: archiveCommand };
const twoFull = ['repo1-retention-full=2'];

function nodeOf(name: string, text: string | null, more: Partial<NodeFacts> = {}): NodeFacts {
  const facts = { conninfo: '', settings: {}, hasArchiver: false, hasArchived: false };
  return {
    name,
    isMaster: name === 'n1',
    dataDirectory: place.dataDirectory,
    config: { path, text },
    ...facts,
    ...more,
  };
}

function situationOf(text: string | null, more: Partial<Situation> = {}): Situation {
  const config = { path, text, isChosen: false, additions: [] };
  return { place, config, state: emptyRepository, release: 55, recorded: null, nodes: [], ...more };
}

test("only a package's file, ours and that of the old guide are replaced", () => {
  const ours = planFile(situationOf(debianFile)).text ?? '';
  assert.match(ours, /^# Written by pgkeeper/);
  assert.deepEqual([null, '', debianFile].map(originOf), ['unused', 'unused', 'unused']);
  assert.deepEqual([ours, guideFile].map(originOf), ['ours', 'ours']);
  const edits = [`${ours}repo2-path=/b\n`, `${guideFile}# mine\n`, debianFile.replace('=...', '=secret')];
  assert.deepEqual(edits.map(originOf), ['edited', 'edited', 'edited']);
  assert.equal(planFile(situationOf(ours)).text, null);
  assert.equal(planFile(situationOf(`${guideFile}process-max=2\n`)).text, null);
});

test('a new repository gets the options that its pgBackRest can use, and one in use keeps its own', () => {
  const ownOf = (text: string | null, more: Partial<Situation> = {}) =>
    parseConfig(planFile(situationOf(text, more)).text ?? text ?? '')
      .own.map((line) => line.text)
      .join(' ');
  assert.match(
    ownOf(null),
    /^start-fast=y compress-type=zst repo1-bundle=y repo1-block=y process-max=[1-8]$/,
  );
  assert.match(ownOf(null, { release: 52 }), /zst repo1-bundle=y process/);
  assert.match(ownOf(null, { release: 37 }), /zst process/);
  assert.deepEqual(
    [1, 4, 8, 16, 128].map((cores) => recommendedLines(55, cores).at(-1)?.text.slice(12)),
    ['1', '1', '2', '4', '8'],
  );
  const nodes = [nodeOf('n1', guideFile)];
  const early = planFile(situationOf(null, { nodes: null, state: used })).text;
  for (const text of [guideFile, null, early])
    assert.equal(ownOf(text, { nodes, state: used }), 'start-fast=y');
  const withBlocks = [nodeOf('n1', `# mine\n${planFile(situationOf(null)).text}`)];
  assert.equal(originOf(withBlocks[0]?.config.text ?? ''), 'ours');
  assert.doesNotMatch(ownOf(null, { nodes: withBlocks, release: 50 }), /block/);
  assert.throws(
    () => ownOf(null, { nodes: withBlocks, release: 45 }),
    /repo1-block=y, which pgBackRest 2.45/,
  );
});

test("a user's further options stay, and another host gets those that name no path", () => {
  const further = '# mine\nprocess-max = 6\nlog-path=/logs\n\n[global:archive-push]\ncompress-level=1\n';
  const text = `${planFile(situationOf(null)).text}${further}`;
  assert.equal(planFile(situationOf(text)).text, null);
  assert.ok(
    planFile(situationOf(text, { place: { ...place, port: '6000' } })).text?.endsWith(`6000\n${further}`),
  );
  const joined = planFile(situationOf(null, { nodes: [nodeOf('n1', text)], state: used }));
  assert.ok(joined.text?.endsWith('main\nprocess-max = 6\n\n[global:archive-push]\ncompress-level=1\n'));
  assert.match(joined.notes.join(), /options of n1 are not taken over.*: log-path$/);
  assert.throws(() => planFile(situationOf(`${text}[global]\ncompress-type=lz4\n`)), /compress-type twice/);
  const withLists = `${text}[main]\nexclude=a\nexclude=b\narchive-async=y\n`;
  assert.equal(planFile(situationOf(withLists)).text, null);
  assert.doesNotMatch(planFile(situationOf(null, { nodes: [nodeOf('n1', withLists)] })).text ?? '', /async/);
  for (const line of [
    'cmd=/x',
    'pg2-host=h',
    'repo1-cipher-pass=x',
    '[other]\npg1-path=/d',
    '[main:backup]\nrepo1-path=/r',
  ])
    assert.equal(originOf(`${text}[global]\n${line}\n`), 'edited', line);
});

test("a user's file must lead to the same folder and server", () => {
  const check =
    (text: string, additions: string[] = []) =>
    () =>
      refuseOtherConfig({ path, text, isChosen: false, additions }, place);
  assert.doesNotThrow(check(`${guideFile}process-max=2\n`));
  assert.throws(check(`${guideFile}repo1-path=/elsewhere\n`), /has your own settings/);
  assert.throws(check(`${guideFile}repo1-type=s3\n`), /has your own settings/);
  assert.throws(check(debianFile, ['/etc/pgbackrest/conf.d/a.conf']), /conf\.d\/a\.conf/);
});

test('an existing retention never changes', () => {
  const retentionOf = (text: string | null, more: Partial<Situation> = {}) =>
    planFile(situationOf(text, more)).retention;
  assert.deepEqual(retentionOf(debianFile), defaultRetention);
  assert.deepEqual(retentionOf(guideFile), twoFull);
  assert.deepEqual(retentionOf(guideFile.replace(/repo1-ret.*\n/, '')), []);
  const nodes = [nodeOf('n1', guideFile)];
  assert.deepEqual(retentionOf(debianFile, { nodes, state: used, recorded: defaultRetention }), twoFull);
  assert.deepEqual(retentionOf(debianFile, { nodes: null, state: used, recorded: twoFull }), twoFull);
  const early = planFile(situationOf(debianFile, { nodes: null, state: used }));
  assert.deepEqual(early.retention, []);
  assert.match(early.notes.join(), /expires no backup/);
  assert.deepEqual(retentionOf(early.text, { nodes, state: used }), twoFull);
  const own = formatConfig({ ...parseConfig(guideFile), retention: defaultRetention });
  assert.match(planFile(situationOf(own, { nodes })).notes.join(), /n1 has another retention/);
});

test('a used repository needs the flag, unless this cluster archives there', () => {
  const check =
    (nodes: NodeFacts[], more: Partial<Situation>, mayReuse = false, identifier = '7') =>
    () =>
      refuseWrongRepository(situationOf(null, more), nodes, identifier, mayReuse);
  const staging = [nodeOf('n1', guideFile)];
  const running = [nodeOf('n1', guideFile, { settings: archiving, hasArchived: true }), nodeOf('n2', null)];
  assert.throws(check(staging, { state: used }), /has WAL or backups/);
  assert.throws(
    check([nodeOf('n1', debianFile, { settings: archiving })], { state: used }),
    /has WAL or backups/,
  );
  assert.doesNotThrow(check(staging, { state: used }, true));
  assert.doesNotThrow(check(running, { state: used }));
  // A run that was interrupted after it had made the stanza.
  assert.doesNotThrow(check(staging, { state: { ...used, isUsed: false } }));
  assert.throws(check(staging, { state: used }, true, '8'), /system identifier 7, and this cluster has 8/);
  assert.throws(check(running, {}), /has no stanza main/);
  assert.throws(
    check(running, { place: { ...place, repository: '/new' } }, true),
    /archives into \/mnt\/backups/,
  );
});

test("the user's settings are kept, and a restored cluster gets all of ours", () => {
  const planOf = (settings: Record<string, string>) => planSettings([{ name: 'n1', settings }]);
  const all = { archiving: { ...archiving, archive_timeout: '4min' }, backups: backupSettings, notes: [] };
  assert.deepEqual(planOf({}), all);
  const off = {
    archive_mode: 'off',
    archive_command: '',
    'pg_keeper.backup_command': '',
    'pg_keeper.restore_test_every': 'off',
  };
  assert.deepEqual(planOf(off), all);
  const own = {
    archive_mode: 'always',
    archive_command: '/usr/bin/pgbackrest --stanza=main --log-level-console=info archive-push %p',
    archive_timeout: '60',
    'pg_keeper.backup_command': 'mine',
    'pg_keeper.clone_command': '',
  };
  const { notes, ...changes } = planOf(own);
  assert.deepEqual(changes, { archiving: {}, backups: { 'pg_keeper.restore_test_every': '7d' } });
  assert.equal(notes.length, 3);
  assert.ok(!('pg_keeper.backup_command' in planOf({ 'pg_keeper.backup_status_file': '/f' }).backups));
  assert.doesNotThrow(() => refuseOtherArchiver([{ name: 'n1', settings: own }]));
  for (const settings of [
    { archive_command: 'cp %p /a/%f' },
    { archive_command: 'pgbackrest --stanza=shop archive-push %p' },
    { archive_command: 'pgbackrest --stanza=main --repo1-path=/b archive-push %p' },
    { archive_library: 'basic_archive' },
  ] as Record<string, string>[])
    assert.throws(
      () => refuseOtherArchiver([{ name: 'n2', settings }]),
      /n2 has an archive_\w+ of your own, which is kept/,
    );
});

test('a path stays text in the file, or is refused', () => {
  const repository = parseRepository("/mnt//it's #1 = 100%/");
  assert.equal(
    parseConfig(formatConfig({ ...parseConfig(guideFile), repository })).repository,
    "/mnt/it's #1 = 100%",
  );
  for (const given of [undefined, 'backups', 's3://bucket', '/a\nrepo1-host=b', '/a '])
    assert.throws(() => parseRepository(given), /--repository/);
});

test('a mount point of fstab must be mounted', () => {
  const fstab =
    '/dev/a / ext4 defaults\n#nas:/old /mnt nfs\nnas:/b /mnt/my\\040backups/ nfs defaults\n/dev/b none swap\n';
  const root = '1 0 8:1 / / rw - ext4 /dev/a rw\n';
  const mounted = `${root}2 1 0:9 / /mnt/my\\040backups rw - nfs nas:/b rw\n`;
  assert.equal(missingMount('/mnt/my backups/shop', fstab, root), '/mnt/my backups');
  assert.equal(missingMount('/mnt/my backups/shop', fstab, mounted), null);
  assert.equal(missingMount('/mnt/my backups2', fstab, root), null);
  assert.deepEqual(
    [root, mounted].map((one) => isOnRootFileSystem('/mnt/my backups', one)),
    [true, false],
  );
});

test('a repository that pgBackRest cannot read does not count as empty', () => {
  const infoOf = (code: number, max: string) =>
    `[{"name":"main","status":{"code":${code},"message":"why"},"backup":[],"archive":[{"max":${max}}],"db":[{"id":1,"system-id":1,"version":"16"},{"id":2,"system-id":7412345678901234567,"version":"17"}]}]`;
  assert.deepEqual(parseInfo('[]'), emptyRepository);
  assert.deepEqual(parseInfo(infoOf(2, '"0001"')), {
    systemIdentifier: '7412345678901234567',
    archive: 'archive/main/17-2',
    isUsed: true,
  });
  assert.equal(parseInfo(infoOf(2, 'null')).isUsed, false);
  assert.throws(() => parseInfo(infoOf(99, 'null')), /cannot read the repository: why/);
});

test('check advises a quarter of the memory for the default of shared_buffers', () => {
  const adviceOf = (value: string, gigabytes: number, pendingRestart = false) => {
    const valuesInForce = { shared_buffers: { value, unit: '8kB', isConfigured: true, pendingRestart } };
    return sharedBuffersAdvice({ name: 'n1', valuesInForce }, gigabytes * 2 ** 30);
  };
  const [advice] = adviceOf('16384', 15.6);
  assert.deepEqual([advice?.level, advice?.topic, advice?.shownBy], ['ok', 'shared_buffers', ['check']]);
  assert.match(advice?.fix ?? '', /\npgkeeper set shared_buffers=4GB\n/);
  assert.match(adviceOf('16384', 1.9)[0]?.fix ?? '', /=512MB\n/);
  assert.deepEqual([adviceOf('16384', 1), adviceOf('2048', 16), adviceOf('16384', 16, true)].flat(), []);
});

test("join names an extension's package only where it is known", () => {
  assert.equal(
    extensionInstallLine('postgis_raster', '/usr/lib/postgresql/17/bin'),
    'apt install postgresql-17-postgis-3',
  );
  assert.equal(extensionInstallLine('vector', '/usr/pgsql-16/bin'), 'dnf install pgvector_16');
  assert.equal(extensionInstallLine('mine', '/usr/lib/postgresql/17/bin'), null);
  assert.equal(extensionInstallLine('vector', '/opt/pg/bin'), null);
});
