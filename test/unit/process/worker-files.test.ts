/** The table of the worker's files has the intended lists, lacks no file, and agrees with the docs. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { listUnarchived } from '../../../src/process/archive/unarchived-timelines.js';
import { saveConfiguration } from '../../../src/process/copy/kept-files.js';
import { makeSideFolder } from '../../../src/process/copy/side-folder.js';
import { filesWhere, removedByRestore, workerFiles } from '../../../src/process/worker-files.js';
import { unarchivedWalNotes } from '../../../src/setup/uninstall/unarchived-wal.js';

const root = fileURLToPath(new URL('../../../../', import.meta.url));
const paths = Object.keys(workerFiles);

/** `names` leaves out folders and the prefix "pgkeeper.". */
function assertFiles(actual: Iterable<string>, names: string): void {
  assert.deepEqual(
    [...actual].map((path) => basename(path).replace(/^pgkeeper\./, '')).sort(),
    names.split(/\s+/).sort(),
  );
}

function emptyDataDirectory(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'worker-files-'));
  t.after(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, 'data'));
  return join(folder, 'data');
}

test('each operation has its list of files', () => {
  assertFiles(
    filesWhere('rewind', 'keep'),
    `addresses archive guard no-archive nodes run.json run.ca run.access server.pem stale stderr unfinished upgrade
    first-start.conf private.conf run.conf set.conf memory.conf password.key lines.json http-token proxies`,
  );
  assertFiles(
    filesWhere('sqlCopy', 'skip'),
    `pgkeeper-start.log guard unfinished boot stderr pending archive-trial marker no-archive wal diagnosis trial .pgkeeper.probe
    pgsql_tmp_backup pgsql_tmp_restore pgsql_tmp_upgrade pgsql_tmp_upgrade_check pgsql_tmp_upgrade_logs lines.json`,
  );
  assertFiles(filesWhere('afterCopy', 'remove'), 'unfinished pgkeeper-copy');
  assertFiles(filesWhere('afterCopy', 'same-node'), 'guard lines.json');
  assertFiles(filesWhere('upgrade', 'remove'), 'slots handover lines.json');
  assertFiles(filesWhere('upgrade', 'edit'), 'boot stderr');
  assertFiles(
    filesWhere('uninstall', 'remove'),
    `guard probe archive stderr boot nodes slots handover gate hba.json stopped starting joining patroni.json
    no-archive set.json formats.json lines.json http-token proxies`,
  );
  assertFiles(
    filesWhere('emptyCheck', 'ignore'),
    'archive boot guard nodes probe slots stderr pgkeeper-start.log lines.json http-token proxies',
  );
});

test('a rewind saves exactly the files that the table keeps', (t) => {
  const data = emptyDataDirectory(t);
  for (const path of paths) {
    mkdirSync(dirname(join(data, path)), { recursive: true });
    writeFileSync(join(data, path), '');
  }
  assert.deepEqual([...saveConfiguration(data).keys()].sort(), filesWhere('rewind', 'keep').toSorted());
});

test('a restore removes known and unknown pgkeeper files, but no configuration', () => {
  const entries = [
    ...paths.filter((path) => path.startsWith('pgkeeper')),
    'pgkeeper.new',
    'pgkeeper-new',
    'pgkeeper.new.conf',
    'base',
  ];
  const removed = removedByRestore(entries);
  assertFiles(
    entries.filter((name) => !removed.includes(name)),
    'first-start.conf private.conf run.access server.pem run.conf set.conf memory.conf included new.conf base',
  );
});

test('uninstall names the WAL that the archive lacks', async (t) => {
  const data = emptyDataDirectory(t);
  assert.deepEqual(await unarchivedWalNotes(data, 'n1'), []);
  await listUnarchived(data, { node: 'n1', timelines: [2, 4] });
  assert.deepEqual(await unarchivedWalNotes(data, 'n2'), []);
  const side = await makeSideFolder(data, 'pending-wal');
  for (const ending of ['', '.failed']) writeFileSync(join(side, `000000010000000000000003${ending}`), '');
  const [list = '', segments = ''] = await unarchivedWalNotes(data, 'n1');
  assert.match(list, /^pgkeeper\.unarchived stays .* was off: 2, 4\./);
  assert.ok(segments.startsWith(`${side} stays.`), segments);
});

/** These look like files of the table, but name no entry of a data directory. */
const otherNames: readonly string[] = [
  // Beside the data directory, or in the folder of a restored copy.
  'pgkeeper-kept pgkeeper-old pgkeeper-unfinished pgkeeper-password pgkeeper-restore-lock pgkeeper-restore.json',
  'pgkeeper-restore-test-lock pgkeeper-lock',
  // Under /tmp.
  'pgkeeper-wal.XXXXXX',
  // HTTP headers, and the unit of connect.
  'pgkeeper-cluster pgkeeper-signature pgkeeper-connect',
  // Under /etc and /run.
  'pgkeeper.conf pgkeeper.env pgkeeper.service pgkeeper.moving pgkeeper-proxy',
  'pgkeeper-fence.conf pgkeeper-host.conf pgkeeper-untracked.conf pgkeeper-upgrade.conf',
  // In the repository of the backups.
  'pgkeeper-retention.conf',
  // The chart's templates.
  'pgkeeper.bind pgkeeper.poolShare pgkeeper.haproxyRules',
  // Not files.
  'pgkeeper-backup pgkeeper-disk-probe pgkeeper-fetch pgkeeper-no-server pgkeeper-stays pgkeeper.node_info_seqno_seq',
  'pgkeeper-volume-lock pgkeeper-pool',
].flatMap((names) => names.split(' '));

function filesUnder(folder: string): readonly string[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) =>
    join(folder, name),
  );
}

test('the table has every file that the source names, and no other', () => {
  const relations = ['tables', 'views']
    .flatMap((kind) => filesUnder(`extension/sql/${kind}`))
    .map((path) => `pgkeeper.${basename(path, '.sql')}`);
  const named = ['src', 'extension/src']
    .flatMap(filesUnder)
    .filter((path) => /\.(ts|c|h)$/.test(path) && path !== 'src/process/worker-files.ts')
    .flatMap(
      (path) =>
        readFileSync(join(root, path), 'utf8').match(
          /(?<=['"`/])(\.?pgkeeper[.-]|pgsql_tmp_)[\w.-]*\w(?=['"`/])/g,
        ) ?? [],
    );
  const listed = paths.map((path) => basename(path));
  const known = [...listed, ...relations, ...otherNames];
  assert.deepEqual(
    named.filter((name) => !known.includes(name)),
    [],
  );
  assert.deepEqual(
    listed.filter((name) => !named.includes(name)),
    ['pgkeeper-registry-TIME.json'],
  );
});
