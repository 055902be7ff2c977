/** The decisions and the file edits of `pgkeeper run` that need no server. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { createProgram } from '../../../src/cli/program.js';
import { infoCommandOf } from '../../../src/run/backup-repository.js';
import { firstStep, showsData } from '../../../src/run/first-step.js';
import { readSettings } from '../../../src/run/given-files.js';
import { settingWarnings, withInclude, withSection } from '../../../src/run/node-files.js';
import type { RunOptions } from '../../../src/run/options.js';
import { findSelf, labelOf, type Peer, parsePeers, peersText } from '../../../src/run/peer-list.js';
import type { PeerAnswer } from '../../../src/run/peers.js';
import { hintsForRun } from '../../../src/terminal/supervisor.js';

const peers = parsePeers('a,b,c');
const [a, b, c] = peers as [Peer, Peer, Peer];
const facts = (self: Peer) => ({ name: self.host, peers, self, mayCreate: true });

const answersOf = (peer: Peer) => {
  const runs = { peer, kind: 'runs', identifier: '1', names: ['a'] } as const;
  return {
    empty: { peer, kind: 'empty', name: peer.host, peers: peersText(peers) },
    silent: { peer, kind: 'silent', detail: '' },
    busy: { peer, kind: 'busy', detail: '' },
    rejects: { peer, kind: 'rejects', detail: '' },
    standby: { ...runs, isMaster: false },
    master: { ...runs, isMaster: true },
  } satisfies Record<string, PeerAnswer>;
};

test('only the first node creates, and only if every peer says that it is empty', () => {
  const creations = peers.flatMap((self) => {
    const [one, two] = peers.filter((peer) => peer !== self) as [Peer, Peer];
    return Object.entries(answersOf(one)).flatMap(([first, x]) =>
      Object.entries(answersOf(two))
        .filter(([, y]) => firstStep(facts(self), [x, y], showsData([x, y])).kind === 'create')
        .map(([second]) => [self.host, first, second]),
    );
  });
  assert.deepEqual(creations, [['a', 'empty', 'empty']]);
});

test('a node that has seen the cluster, or has --no-create, waits among empty peers', () => {
  const empty = [answersOf(b).empty, answersOf(c).empty];
  assert.equal(firstStep(facts(a), empty, true).kind, 'wait');
  assert.equal(firstStep({ ...facts(a), mayCreate: false }, empty, false).kind, 'wait');
});

test('a node joins the master, unless its peers contradict each other', () => {
  const step = (...answers: PeerAnswer[]) => firstStep(facts(a), answers, showsData(answers));
  assert.deepEqual(step(answersOf(b).silent, answersOf(c).master), { kind: 'join', master: c });
  assert.equal(step({ ...answersOf(b).standby, identifier: '2' }, answersOf(c).master).kind, 'mistake');
  assert.equal(step(answersOf(b).empty, { ...answersOf(c).empty, name: 'a' }).kind, 'mistake');
  assert.equal(step(answersOf(b).empty, { ...answersOf(c).empty, peers: 'c:5432' }).kind, 'mistake');
});

test('--peers takes names, addresses and ports, and refuses anything else', async () => {
  const list = parsePeers('DB-0.db.svc, 127.0.0.1:5433,[::1]:6000');
  assert.equal(peersText(list), 'db-0.db.svc:5432,127.0.0.1:5433,[::1]:6000');
  assert.equal(await findSelf(list, { name: 'db-0', host: undefined, port: null }), list[0]);
  assert.equal(await findSelf(list, { name: 'x', host: undefined, port: 5433 }), list[1]);
  assert.deepEqual(
    list.map((peer) => labelOf(peer, list)),
    ['db-0', undefined, undefined],
  );
  for (const text of ['a,', 'a:0', 'a:70000', 'a:b', '::1'])
    assert.throws(() => parsePeers(text), /is not HOST or HOST:PORT/, text);
  assert.throws(() => parsePeers('a,A:5432'), /names a:5432 twice/);
});

test('a given value that pgkeeper set overrides gets a warning', (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-run-'));
  context.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'pgkeeper.set.conf'), "work_mem = '16MB'\njit = 'off'\nmax_wal_size = '2GB'\n");
  const given = { work_mem: '32MB', jit: 'off' };
  assert.deepEqual(settingWarnings(folder, { given, inFile: {}, rules: '' }), [
    'pgkeeper set overrides the given work_mem; to use it, run pgkeeper set --reset work_mem',
  ]);
});

test("the node's settings are included once, before those of pgkeeper set", () => {
  const [block, set] = [
    '# BEGIN pgkeeper\nport = 1\n# END pgkeeper\n',
    "include_if_exists = 'pgkeeper.set.conf'\n",
  ];
  const once = withInclude(block + set);
  assert.equal(once, `${block}include_if_exists = 'pgkeeper.run.conf'\n${set}`);
  assert.equal(withInclude(once), once);
});

test("client rules go below the workers' rules, and leave nothing when they are taken away", () => {
  const [workers, rest] = ['# BEGIN pgkeeper\nworkers\n# END pgkeeper\n', 'default\n'];
  const changed = withSection(withSection(workers + rest, ['old']), ['new']);
  assert.equal(changed, `${workers}# BEGIN pgkeeper run\nnew\n# END pgkeeper run\n${rest}`);
  assert.equal(withSection(changed, []), workers + rest);
});

test("the repository is asked with archive_command's own options", () => {
  const infoFor = (archive_command: string, archive_mode = 'on') =>
    infoCommandOf({ archive_mode, archive_command });
  assert.equal(infoFor('pgbackrest archive-push %p'), 'pgbackrest --output=json info');
  assert.equal(
    infoFor(
      'cd / && A=1 /bin/pgbackrest --archive-async --stanza db --repo1-path="/a b" archive-push "%p" || exit 1',
    ),
    'A=1 /bin/pgbackrest --stanza db --repo1-path="/a b" --output=json info',
  );
  assert.equal(infoFor('pgbackrest archive-push %p', 'off'), null);
  assert.equal(
    infoFor('. /keys && if true; then pgbackrest archive-push %p; fi'),
    '. /keys; pgbackrest --output=json info',
  );
  assert.equal(infoFor('cp %p /var/lib/pgbackrest'), null);
});

test('run passes on no hint that names a flag of init or join that it lacks', () => {
  const { commands } = createProgram(() => undefined);
  const flagsOf = (name: string) =>
    commands
      .find((one) => one.name() === name)
      ?.options.flatMap((one) => (one.hidden ? [] : (one.long ?? []))) ?? [];
  const ofRun = flagsOf('run');
  assert.ok(ofRun.includes('--from-backup'));
  for (const flag of [...flagsOf('init'), ...flagsOf('join')])
    assert.equal(hintsForRun([`Add ${flag}.`]).length, Number(ofRun.includes(flag)), flag);
  const whole = ['pgkeeper clone --force --remove-old replaces it.'];
  assert.deepEqual(hintsForRun(whole), whole);
  assert.deepEqual(hintsForRun(['pgkeeper rejoin brings it back. Or add --force.']), []);
});

test('of the values of quorum, only survivor is refused', () => {
  const givenWith = (quorum: string) => {
    const options: Partial<RunOptions> = { settings: { 'pg_keeper.quorum': quorum }, malformedSet: null };
    return readSettings(options as RunOptions).given['pg_keeper.quorum'];
  };
  assert.deepEqual(['auto', 'strict'].map(givenWith), ['auto', 'strict']);
  assert.throws(() => givenWith('Survivor'), /can give two masters/);
});
