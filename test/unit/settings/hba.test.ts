/** The pure parts of `pgkeeper hba`: the block in the file, and whom a list of rules admits. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseAddress } from '../../../src/settings/hba/addresses.js';
import { type KnownLogin, lockoutOf } from '../../../src/settings/hba/lockouts.js';
import { rulesWithLostClients, unrevokedRules } from '../../../src/settings/hba/lost-clients.js';
import type { Surroundings } from '../../../src/settings/hba/matching.js';
import { parseRuleLines, parseSharedRules, type Rule, ruleText } from '../../../src/settings/hba/rules.js';
import {
  findSharedBlock,
  withoutSharedBlock,
  withoutSharedMarks,
  withSharedBlock,
} from '../../../src/settings/hba/shared-block.js';
import { maxRuleBytes, textProblems } from '../../../src/settings/hba/text-problems.js';

const setAt = '2026-01-01T00:00:00.000000Z';
const workers = '# heading\n# BEGIN pgkeeper\nhost all pgkeeper all md5\n# END pgkeeper\n';
const own = 'local all own peer';
const usersIn = (file: string): readonly string[] =>
  parseSharedRules(file).map(({ users }) => users[0]?.text ?? '');

test("the shared rules stand below the workers' block and above the node's own lines", () => {
  const shared = { text: 'local all shared peer\n', setAt };
  assert.deepEqual(usersIn(withSharedBlock(workers + own, shared)), ['pgkeeper', 'shared', 'own']);
  assert.deepEqual(usersIn(withSharedBlock(own, shared)), ['shared', 'own']);
  assert.deepEqual(usersIn(withSharedBlock(workers.trimEnd(), shared)), ['pgkeeper', 'shared']);
  const overridden = `${own}\n${withSharedBlock(workers, shared)}`;
  assert.deepEqual(usersIn(withSharedBlock(overridden, shared)), ['shared', 'own', 'pgkeeper']);
});

test('no text can leave its block, and removing the block restores the file', () => {
  for (const text of [
    '\ufefflocal all a peer\r\n',
    'local all a peer',
    'local all \\\n  a peer # comment \\',
    'local all a peer \\\r\n',
    '# END pgkeeper hba\nlocal all a peer\n# BEGIN pgkeeper\r\n# BEGIN pgkeeper hba\n# END pgkeeper',
  ]) {
    const file = withSharedBlock(workers + own, { text, setAt });
    assert.deepEqual(usersIn(file), ['pgkeeper', 'a', 'own'], text);
    assert.doesNotMatch(file, /\ufeff|\\\r?\n# END/);
    assert.equal(findSharedBlock(file)?.setAt, setAt);
    assert.equal(withSharedBlock(file, { text, setAt }), file);
    assert.equal(withSharedBlock(file, { text: '', setAt }), workers + own);
    assert.deepEqual(usersIn(withoutSharedBlock(withoutSharedMarks(file))), ['pgkeeper', 'a', 'own']);
  }
});

test('damaged marks are an error, so that no line of the node is taken for a shared one', () => {
  const file = withSharedBlock(own, { text: '# nothing\n', setAt });
  assert.throws(() => findSharedBlock(file.replace('# END pgkeeper hba\n', '')), /repair these marks/);
  assert.throws(() => findSharedBlock(`${file}\n${file}`), /repair these marks/);
});

test('lines are split as PostgreSQL splits them', () => {
  const [line] = parseRuleLines('# a \\\nlocal hidden\nhost a, "b #""c" ,d \\\r\n x="1 2"# e');
  assert.equal(line?.number, 3);
  assert.deepEqual(
    line?.fields.map((field) => field.map(({ text }) => text)),
    [['host'], ['a', 'b #"c'], ['d'], ['x=1 2']],
  );
});

test('a text is refused if it is too large, is no plain text, or depends on another file', () => {
  assert.deepEqual(textProblems('\ufeff# include @x\r\nlocal\t"@a" all peer'), []);
  assert.match(textProblems('#'.repeat(maxRuleBytes + 1)).join(), /larger than 256 kB/);
  assert.match(textProblems('#\nl\0o\0').join(), /line 2 has a control character/);
  assert.match(textProblems('# old Mac\rlocal all all peer').join(), /line 1 has a control character/);
  assert.match(textProblems('include_dir more').join(), /line 1 includes a file/);
  assert.match(textProblems('local all a,@admins peer').join(), /line 1 reads @admins/);
});

const around: Surroundings = { major: 16, memberships: new Map([['keeper', ['staff']]]), interfaces: [] };
const ownRules = (text: string): readonly Rule[] =>
  parseSharedRules(text).map((rule) => ({ ...rule, isShared: false }));

test('a lockout is found by the first rule that matches', () => {
  const before = ownRules('host all,replication all all scram-sha-256');
  const lockout = (text: string, more: Partial<KnownLogin> = {}): string | null => {
    const address = more.address ?? '10.0.0.7';
    const login = { transport: 'tls', user: 'keeper', database: 'db', refusesTrust: false } as const;
    return lockoutOf(
      { ...login, address, from: parseAddress(address), ...more },
      before,
      [...parseSharedRules(text), ...before],
      around,
    );
  };
  for (const harmless of [
    'host all all 10.0.1.0/24 reject',
    'host all all ::/0 reject',
    'hostnossl all all all reject',
    'local all all reject',
    'host replication all all reject',
    'host "all" all all reject',
    'host sameuser,samerole all all reject',
    'host all +others,/^app_ all reject',
    'host all all localhost reject',
    'host all all app.example.com scram-sha-256',
    'host all all all md5',
    'host all all all trust',
    'host all keeper 10.0.0.0/8 scram-sha-256\nhost all all all reject',
  ])
    assert.equal(lockout(harmless), null, harmless);
  for (const harmful of [
    'host all all 10.0.0.0 255.255.255.0 reject',
    'hostssl db +staff 0.0.0.0/0 reject',
    'host all /^keep all reject',
    'host all all all cert',
    'host all all all scram-sha-256 clientcert=verify-ca',
  ])
    assert.match(
      lockout(harmful) ?? '',
      /^line 1 of the shared rules would .* keeper to the database db from 10\.0\.0\.7/,
      harmful,
    );
  assert.match(lockout('host all all app.example.com reject') ?? '', /could reject/);
  assert.match(lockout('host all all fd00::/8 reject', { address: 'fd12::1.2.3.4' }) ?? '', /would reject/);
  assert.match(
    lockout('host all all all trust', { refusesTrust: true }) ?? '',
    /from scram-sha-256 to trust/,
  );
  assert.equal(lockout('host all all all reject', { database: null }), null);
  assert.match(lockout('host replication all all reject', { database: null }) ?? '', /for replication/);
});

test('clients are lost by a missing rule, a narrower one, or an earlier reject', async () => {
  const lost = async (before: string, after: string) =>
    (await rulesWithLostClients(ownRules(before), ownRules(after), around, () => true)).map(ruleText);
  const app = 'host shop app 10.0.0.0/16 md5';
  const all = 'host all all all md5';
  for (const after of [
    app,
    all,
    'host all app 10.0.0.0 255.0.0.0 scram-sha-256',
    `host all other all reject\n${app}`,
  ])
    assert.deepEqual(await lost(app, after), [], after);
  for (const after of [
    '',
    'host shop app 10.0.0.0/24 md5',
    'hostssl shop app 10.0.0.0/16 md5',
    'host shop app 10.0.0.0/16 ident',
    `host all all 10.0.3.4/32 reject\n${app}`,
  ])
    assert.deepEqual(await lost(app, after), [app], after);
  assert.deepEqual(await lost(all, `host shop app 10.0.0.0/8 reject\n${all}`), [all]);
  assert.deepEqual(
    await lost(`host all app all reject\n${app}`, ''),
    [],
    'the master refuses that client too',
  );
  const reject = 'host all all 10.0.3.4/32 reject';
  assert.deepEqual(await lost(`${app}\n${reject}`, `${reject}\n${app}`), [app], 'a rule has moved ahead');
  const named = 'host all +staff app.example.com md5';
  assert.deepEqual([await lost(named, named), await lost(named, app)], [[], [named]]);
});

test("a removed rule is not revoked while one of the node's own lines admits its clients", async () => {
  const [removed, wide] = [
    parseSharedRules('host shop app 10.0.0.0/16 md5'),
    ownRules('host all all 10.0.0.0/8 md5'),
  ];
  const unrevoked = async (next: string) =>
    (await unrevokedRules([...removed, ...wide], [...parseSharedRules(next), ...wide], around)).length;
  assert.equal(await unrevoked(''), 1);
  assert.equal(await unrevoked('host shop app 10.0.0.0/16 reject'), 0);
  assert.equal(await unrevoked('host shop app 10.0.0.0/16 md5'), 0);
});

test('comparing many rules gives way to timers', async () => {
  const rules = (network: number): string =>
    Array.from({ length: 1000 }, (_, i) => `host d${i} r${i} 10.${network}.${i >> 8}.${i % 256}/32 md5`).join(
      '\n',
    );
  let ticks = 0;
  const timer = setInterval(() => ticks++, 1);
  const lost = await rulesWithLostClients(ownRules(rules(1)), ownRules(rules(2)), around, () => true);
  clearInterval(timer);
  assert.deepEqual([lost.length, ticks > 0], [1000, true]);
});

test('the text of a rule keeps the quotes that its names need', () => {
  const line = 'host "My Shop",all +"Former Staff","a,b","say ""x""",app 10.0.0.0/8 trust';
  assert.deepEqual(parseSharedRules(line).map(ruleText), [line]);
});
