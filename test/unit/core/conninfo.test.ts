/** libpq connection strings: both forms, quoting, masking. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { fencedConninfo, followConninfo, nowhereConninfo } from '../../../src/core/detection/following.js';
import {
  formatConninfo,
  maskConninfo,
  parseConninfo,
  withKeywords,
} from '../../../src/core/formats/conninfo.js';
import { registeredConninfoProblem } from '../../../src/core/formats/conninfo-rules.js';
import { formatLsn, parseLsn } from '../../../src/core/formats/lsn.js';
import { ballotText, originOf, parseBallotEpoch, parseOrigins } from '../../../src/core/history/ballot.js';

function keywords(text: string): Readonly<Record<string, string>> {
  const parsed = parseConninfo(text);
  assert.equal(parsed.kind, 'parsed', JSON.stringify(parsed));
  return parsed.kind === 'parsed' ? Object.fromEntries(parsed.keywords) : {};
}

test('key/value form: quotes, escapes, spaces around =, and the last duplicate wins', () => {
  assert.deepEqual(keywords(`host = a port=1 port=2 password='it\\'s \\\\ x'`), {
    host: 'a',
    port: '2',
    password: "it's \\ x",
  });
});

test('URI form: several hosts, IPv6, percent-encoding, parameters', () => {
  assert.deepEqual(keywords('postgresql://u:p%40ss@h1:1,[::1]:2/db?connect_timeout=3'), {
    user: 'u',
    password: 'p@ss',
    dbname: 'db',
    host: 'h1,::1',
    port: '1,2',
    connect_timeout: '3',
  });
});

test('strings that libpq rejects are rejected', () => {
  for (const text of [
    'host',
    'hots=a',
    "password='open",
    'postgresql://h/db?nonsense=1',
    'postgresql://u:%zz@h',
  ]) {
    assert.equal(parseConninfo(text).kind, 'problem', text);
  }
});

test('formatting and parsing round-trip', () => {
  const values = fc.dictionary(
    fc.constantFrom('host', 'user', 'password', 'dbname', 'options'),
    fc.string({ minLength: 1, unit: 'grapheme' }),
  );
  fc.assert(
    fc.property(values, (found) => {
      const map = new Map(Object.entries(found).filter(([, value]) => !value.includes('\0')));
      assert.deepEqual(keywords(formatConninfo(map)), Object.fromEntries(map));
    }),
  );
});

test('no secret survives masking, in either form and however it is quoted', () => {
  fc.assert(
    fc.property(
      fc
        .string({ minLength: 6, maxLength: 20 })
        .filter((text) => /^[\w!#$%&*+,;<>^~ '\\-]+$/.test(text) && text.trim().length > 5),
      (secret) => {
        const text = `failed: ${formatConninfo(
          new Map([
            ['host', 'h'],
            ['password', secret],
            ['user', 'u'],
          ]),
        )}`;
        assert.ok(!maskConninfo(text).includes(secret), maskConninfo(text));
      },
    ),
  );
  for (const [text, masked] of [
    ['postgresql://u:geheim@h/db', 'postgresql://u:***@h/db'],
    ['postgresql://u:a?b@c/d@h/db', 'postgresql://u:***@h/db'],
    ['postgresql://h:5/db?user=a@b&password=ab&port=1', 'postgresql://h:5/db?user=a@b&password=***&port=1'],
    ['password=ab&cd host=h', 'password=*** host=h'],
    ['sslpassword=&cd host=h', 'sslpassword=*** host=h'],
  ] as const)
    assert.equal(maskConninfo(text), masked);
});

test('a registered conninfo must point to one server, and a refusal names the keyword', () => {
  for (const words of [
    'gssencmode=require',
    'sslcertmode=require',
    'min_protocol_version=3.2',
    'scram_client_key=geheim',
    'requirepeer=postgres',
    'host=a,b',
    'target_session_attrs=read-write',
    'replication=database',
    'channel_binding=Require',
  ]) {
    const problem = registeredConninfoProblem(`password=geheim ${words}`) ?? '';
    assert.ok(
      problem.includes(words.replace(/=.*/, '')) && !problem.includes('geheim'),
      `${words}: ${problem}`,
    );
  }
  for (const conninfo of [
    'service=n1',
    'host=a channel_binding=require requirepeer=x',
    'postgres://q:a?b@h?',
  ])
    assert.equal(registeredConninfoProblem(conninfo), null);
});

test('the hostaddr of a service cannot lead a standby back to its old master', () => {
  const stopped = keywords(fencedConninfo('service=old'));
  assert.deepEqual(stopped, { service: 'old', host: '/pgkeeper-no-server', hostaddr: '' });
});

test('a changed registry password reaches only standbys that stream as that role', () => {
  const target = {
    name: 'n3',
    kind: 'node' as const,
    conninfo: 'host=n3 user=k password=new',
    database: 'd',
    seqno: 1,
  };
  const passwordAfter = (present: string) =>
    keywords(followConninfo({ ...target, name: 'n2' }, present, target, ''))['password'];
  assert.equal(passwordAfter('host=n3 user=k password=old'), 'new');
  assert.equal(passwordAfter('host=n3 user=rep password=old'), 'old');
  assert.equal(passwordAfter('host=n3 user=k'), undefined, 'the password is in ~/.pgpass, or none is needed');
});

test('a re-pointed standby keeps its own credentials and carries the ballot', () => {
  const voter = (name: string) => ({
    name,
    kind: 'node' as const,
    conninfo: `host=${name}.example port=6000 user=k`,
    database: 'd',
    seqno: 1,
  });
  const text = followConninfo(
    voter('n2'),
    "host=old user=rep password='a b' dbname=x",
    voter('n3'),
    ballotText(7),
  );
  assert.deepEqual(keywords(text), {
    host: 'n3.example',
    port: '6000',
    user: 'rep',
    password: 'a b',
    dbname: 'x',
    application_name: 'n2',
    fallback_application_name: 'pgkeeper:7',
  });
  // A former master has no primary_conninfo. Its slot sync worker needs a database.
  assert.equal(keywords(followConninfo(voter('n2'), '', voter('n3'), '', 'user=rep'))['dbname'], 'd');
  // hostaddr is copied along with host, because the name may not resolve everywhere.
  const known = { ...voter('n3'), conninfo: 'host=n3 hostaddr=10.0.0.3 port=6000' };
  const byAddress = keywords(followConninfo(voter('n2'), 'host=old hostaddr=10.0.0.9', known, ballotText(7)));
  assert.deepEqual([byAddress['host'], byAddress['hostaddr']], ['n3', '10.0.0.3']);
  assert.equal(
    keywords(followConninfo(voter('n2'), 'hostaddr=10.0.0.9', voter('n3'), ''))['hostaddr'],
    undefined,
  );
  assert.equal(parseBallotEpoch(text), 7);
  assert.equal(parseBallotEpoch(withKeywords(text, { fallback_application_name: 'psql' })), 0);
});

test('a ballot records which epoch created a timeline that the cluster state does not list', () => {
  const marked = `host=/x fallback_application_name=${ballotText(7, [{ timeline: 2, epoch: 5 }])}`;
  assert.deepEqual([parseBallotEpoch(marked), originOf(marked, 1), originOf(marked, 2)], [7, 7, 5]);
  assert.equal(originOf(marked, 3), 0, 'the recorded promotion may have skipped a timeline number');
  const plain = `host=n3 fallback_application_name=${ballotText(7)}`;
  assert.deepEqual([parseBallotEpoch(plain), originOf(plain, 2), originOf('host=n3', 2)], [7, 7, 0]);
  assert.equal(parseBallotEpoch(fencedConninfo(marked)), 7);
  assert.equal(originOf(fencedConninfo(marked), 2), 5);
  const asked = [{ timeline: 2, epoch: 7, promisedBy: 1766600000000 }];
  const promised = `host=/x fallback_application_name=${ballotText(7, asked)}`;
  assert.deepEqual(parseOrigins(promised), asked);
  assert.deepEqual(parseOrigins(fencedConninfo(promised)), [], 'a fenced server creates no further timeline');
  assert.equal(
    originOf(fencedConninfo(promised), 2),
    7,
    'the origin of a timeline that it did create is still known',
  );
  const outlived = `host=/x fallback_application_name=${ballotText(8, asked)}`;
  assert.deepEqual(
    parseOrigins(fencedConninfo(outlived)),
    [{ timeline: 2, epoch: 7 }],
    'it may have created the timeline',
  );
  const both = `host=/x fallback_application_name=${ballotText(7, [
    { timeline: 2, epoch: 5 },
    { timeline: 3, epoch: 7 },
  ])}`;
  assert.deepEqual([originOf(both, 2), originOf(both, 3)], [5, 7]);
  const twice = `host=/x fallback_application_name=${ballotText(7, [{ timeline: 2, epoch: 5 }, ...asked])}`;
  assert.equal(originOf(twice, 2), 0, 'unknown whether the timeline was followed or created here');
  assert.deepEqual([parseBallotEpoch(fencedConninfo(both)), originOf(fencedConninfo(both), 2)], [7, 5]);
  assert.deepEqual(
    parseOrigins(fencedConninfo(both)),
    [{ timeline: 2, epoch: 5 }],
    'a fenced server records only the timelines that it has',
  );
  assert.equal(fencedConninfo('host=n3 user=u'), 'host=/pgkeeper-no-server user=u');
  assert.equal(fencedConninfo(''), '');
});

test('a node keeps its replication credentials while it has no upstream', () => {
  const voter = (name: string) => ({
    name,
    kind: 'node' as const,
    conninfo: `host=${name} user=k`,
    database: 'd',
    seqno: 1,
  });
  const own = { user: 'rep', password: 'p', sslmode: 'require' };
  const present = `host=n1 hostaddr=10.0.0.1 port=6 ${Object.entries(own)
    .map(([keyword, value]) => `${keyword}=${value}`)
    .join(' ')}`;
  const promoted = nowhereConninfo({ name: 'n2' }, present, ballotText(8));
  assert.deepEqual(keywords(promoted), {
    ...own,
    host: '/pgkeeper-no-server',
    application_name: 'n2',
    fallback_application_name: 'pgkeeper:8',
  });
  const back = followConninfo(voter('n2'), fencedConninfo(promoted), voter('n3'), ballotText(9));
  assert.deepEqual(keywords(back), {
    ...own,
    dbname: 'd',
    host: 'n3',
    port: '5432',
    application_name: 'n2',
    fallback_application_name: 'pgkeeper:9',
  });
  // Without a user, libpq would take the OS user. Prefer the master's replication user, then the registry's.
  const bare = nowhereConninfo({ name: 'n2' }, '', ballotText(8));
  const follow = (targetsOwn: string) =>
    keywords(followConninfo(voter('n2'), bare, voter('n3'), ballotText(9), targetsOwn));
  assert.equal(follow('host=n1 user=theirs')['user'], 'theirs');
  assert.equal(follow(bare)['user'], 'k');
  assert.equal(
    keywords(nowhereConninfo({ name: 'n2' }, "host='", ballotText(8)))['host'],
    '/pgkeeper-no-server',
  );
});

test('64-bit WAL positions round-trip in PostgreSQL’s format', () => {
  fc.assert(
    fc.property(fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }), (position) => {
      const text = `${(position >> 32n).toString(16).toUpperCase()}/${(position & 0xffffffffn).toString(16).toUpperCase()}`;
      assert.equal(parseLsn(text), position);
      assert.equal(formatLsn(parseLsn(text)), text);
    }),
  );
  assert.throws(() => parseLsn('16/B374D84G'), RangeError);
});
