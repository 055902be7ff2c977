/** The forms of `pgkeeper uri`, and its invalid options. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formFor } from '../../../src/proxy/uri/driver-forms.js';
import { poolFormFor, silenceSecondsOf } from '../../../src/proxy/uri/pool-forms.js';
import { jdbcUrl, libpqUri, type UriParts, unknownToJdbc } from '../../../src/proxy/uri/uri-formats.js';
import { pgkeeper } from '../../support/command-line.js';
import { manualBlock } from '../../support/manual.js';
import { failed } from '../../support/outcomes.js';

const parts: UriParts = {
  places: [
    { host: 'db1', port: '5432' },
    { host: '::1', port: '5433' },
  ],
  user: 'a@b',
  password: 'p&+',
  database: 'my shop',
  security: [
    ['sslmode', 'verify-full'],
    ['sslkey', '/k'],
  ],
  attrs: 'prefer-standby',
  timeoutSeconds: 3,
};

test('both forms escape every value', () => {
  assert.equal(
    libpqUri(parts),
    'postgresql://a%40b:p%26%2B@db1:5432,[::1]:5433/my%20shop?sslmode=verify-full&sslkey=%2Fk&target_session_attrs=prefer-standby&connect_timeout=3',
  );
  assert.equal(
    jdbcUrl(parts),
    'jdbc:postgresql://db1:5432,[::1]:5433/my%20shop?user=a%40b&password=p%26%2B&sslmode=verify-full&targetServerType=preferSecondary&connectTimeout=3',
  );
});

test('the JDBC form reports what it cannot express', () => {
  assert.deepEqual(unknownToJdbc(parts), ['sslkey']);
  assert.throws(() => jdbcUrl({ ...parts, places: [{ host: '/tmp', port: '5432' }] }), /JDBC needs TCP/);
});

const named: UriParts = {
  ...parts,
  places: ['db1', 'db2'].map((host) => ({ host, port: '5432' })),
  password: null,
  database: 'shop',
  security: [...parts.security, ['channel_binding', 'require']],
  attrs: 'read-write',
};

test('asyncpg gets only the parameters that it knows, and its timeout in a note', () => {
  const { uri, leftOut, notes } = formFor('asyncpg', named);
  assert.equal(
    uri,
    'postgresql://a%40b@db1:5432,db2:5432/shop?sslmode=verify-full&sslkey=%2Fk&target_session_attrs=read-write',
  );
  assert.deepEqual(leftOut, ['channel_binding']);
  assert.match(notes.join('\n'), /timeout=3\b/);
});

test('postgres.js gets only the parameters that it knows, and asks for a primary', () => {
  const { uri, leftOut } = formFor('postgres.js', {
    ...named,
    security: [...parts.security, ['sslcrl', '/c']],
  });
  assert.equal(
    uri,
    'postgresql://a%40b@db1:5432,db2:5432/shop?sslmode=verify-full&sslkey=%2Fk&target_session_attrs=primary&connect_timeout=3',
  );
  assert.deepEqual(leftOut, ['sslcrl']);
  assert.throws(
    () => formFor('postgres.js', { ...named, places: [{ host: '/tmp', port: '1' }] }),
    /needs TCP/,
  );
});

test('node-postgres gets advice instead of a list of hosts', async () => {
  const { code, out } = await pgkeeper(['uri', '--driver', 'node-postgres', '--json', '-p', 'none']);
  assert.equal(code, 0);
  assert.equal(JSON.parse(out).uri, null);
  assert.match(out, /pgkeeper connect/);
});

const pools = {
  places: [1, 2, 3].map((number) => ({ host: `10.0.0.${number}`, port: '6432' })),
  user: 'app',
  password: null,
  database: 'shop',
  timeoutSeconds: 3,
  silenceSeconds: 10,
};

test("the manual has the command's forms for the pools", () => {
  const { uri } = poolFormFor('libpq', pools);
  assert.equal(manualBlock('clients.md', 'load_balance_hosts'), uri);
  assert.equal(poolFormFor(undefined, pools).uri, uri.replace('load_balance_hosts=random&', ''));
});

test("the pools' timeout outlasts a failover and a pause", () => {
  assert.equal(silenceSecondsOf(5000, 5000), 10);
  assert.equal(silenceSecondsOf(15_000, 5000), 20);
  assert.equal(silenceSecondsOf(3000, 30_000), 35);
});

test('invalid options are usage errors', async () => {
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [['--connect-timeout', '1500ms'], /whole seconds/],
    [['--driver', 'odbc'], /Allowed choices are libpq, /],
    [['--driver', 'libpq', '--jdbc'], /cannot be used with/],
    [['--pools'], /needs --client-user/],
    [['--pools', '--client-user', 'app', '--driver', 'asyncpg'], /pgkeeper connect --install/],
    [['--pools', '--client-user', 'app', '--jdbc'], /pgkeeper connect --install/],
    [['--pools', '--reads'], /cannot be used with/],
    [['--haproxy', '--pools'], /cannot be used with/],
    [['--haproxy', '70000'], /"70000" is no port/],
    [['--client-user', ''], /must not be empty/],
    [['--target-session-attrs', 'replica'], /Allowed choices/],
    [['--reads', '--target-session-attrs', 'any'], /cannot be used with/],
  ];
  // The invalid port keeps the command from connecting anywhere.
  for (const [flags, message] of cases) failed(await pgkeeper(['uri', ...flags, '-p', 'none']), 2, message);
});
