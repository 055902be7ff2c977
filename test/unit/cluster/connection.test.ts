/** How connection flags, PG* variables and a conninfo combine, and how errors are reported. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { conninfoProblem, givenConninfo } from '../../../src/cluster/connection/connection-options.js';
import { failureText } from '../../../src/cluster/connection/failure-text.js';
import { splitHosts } from '../../../src/cluster/connection/session.js';
import { sqlFailure } from '../../../src/cluster/connection/sql-failure.js';
import { parseConninfo } from '../../../src/core/formats/conninfo.js';
import { parseTarget } from '../../../src/postgres/client/connect.js';
import { CommandFailure } from '../../../src/terminal/exit-codes.js';

test("psql's flags become a conninfo", () => {
  assert.equal(givenConninfo({}), '');
  assert.equal(
    givenConninfo({ host: 'h', port: '1', username: 'u', dbname: 'd' }),
    'host=h port=1 user=u dbname=d',
  );
  assert.equal(givenConninfo({ username: "o'neil x" }), "user='o\\'neil x'");
});

test('keywords in a conninfo or URI given with -d override the flags', () => {
  assert.equal(givenConninfo({ dbname: 'host=a dbname=x', host: 'b', port: '2' }), 'host=a dbname=x port=2');
  assert.equal(givenConninfo({ dbname: 'postgresql://u@a:5/x', port: '2' }), 'user=u dbname=x host=a port=5');
});

test('an invalid conninfo is a usage error, and a possible password is masked', () => {
  const failing = () => givenConninfo({ dbname: 'host=a password=my secret' });
  assert.throws(failing, (error: unknown) => {
    assert.ok(error instanceof CommandFailure);
    assert.equal(error.exitCode, 2);
    assert.doesNotMatch(error.message, /secret/);
    return true;
  });
});

test('a misspelt keyword is shown unless it may be part of a password', () => {
  const problemOf = (conninfo: string): string => {
    const parsed = parseConninfo(conninfo);
    assert.ok(parsed.kind === 'problem');
    return conninfoProblem(conninfo, parsed);
  };
  assert.match(problemOf('hots=a'), /"hots"/);
  for (const conninfo of ['password=a hidden=c', 'password=a hidden', 'postgresql://h?password=a&hidden'])
    assert.doesNotMatch(problemOf(conninfo), /hidden/);
});

test('several hosts are tried one by one, with their ports', () => {
  assert.deepEqual(splitHosts('host=a,b port=1,2 user=u'), ['host=a port=1 user=u', 'host=b port=2 user=u']);
  assert.deepEqual(splitHosts('host=a,b port=1'), ['host=a port=1', 'host=b port=1']);
  assert.deepEqual(splitHosts('host=a'), ['host=a']);
  assert.deepEqual(splitHosts('host=a,b hostaddr=1.1.1.1,2.2.2.2'), [
    'host=a hostaddr=1.1.1.1',
    'host=b hostaddr=2.2.2.2',
  ]);
});

test('driver errors are reworded for the operator', () => {
  const text = (kind: Parameters<typeof failureText>[0]['kind'], message: string) =>
    failureText({ kind, message });
  assert.equal(text('refused', 'connect ECONNREFUSED 10.0.0.1:5432'), 'connection refused by 10.0.0.1:5432');
  assert.equal(text('local', 'ENOENT: no such file'), 'ENOENT: no such file');
  assert.match(text('unreachable', 'getaddrinfo ENOTFOUND db'), /host name not found/);
  assert.equal(text('timeout', 'timeout expired'), 'no answer in time');
  assert.equal(
    text('auth', 'password authentication failed for user "u"'),
    'password authentication failed for user "u"',
  );
});

test('SQLSTATEs of the registry map to exit codes', () => {
  const codeOf = (code: string) => sqlFailure(Object.assign(new Error('no'), { code })).exitCode;
  assert.equal(codeOf('55000'), 4, 'refused for safety');
  assert.equal(codeOf('25006'), 4, 'on a standby');
  assert.equal(codeOf('22023'), 2, 'a bad value');
  assert.equal(codeOf('42622'), 2, 'a name too long');
  assert.equal(codeOf('08006'), 3, 'the other server does not answer');
  assert.equal(codeOf('55P03'), 5, 'lock timeout');
  assert.equal(codeOf('42710'), 4, 'registered already');
  assert.equal(codeOf('42501'), 1, 'a missing privilege');
});

test('detail and hint of the server are kept, a missing registry is explained', () => {
  const refused = sqlFailure(
    Object.assign(new Error('no'), { code: '55000', detail: 'because', hint: 'do this' }),
  );
  assert.deepEqual(refused.hints, ['because', 'do this']);
  const missing = sqlFailure(Object.assign(new Error('schema "pgkeeper" does not exist'), { code: '3F000' }));
  assert.match(
    missing.hints.join(' '),
    /install them, on the master: pgkeeper migrate.*CREATE EXTENSION pg_keeper CASCADE/,
  );
});

test('PGHOSTADDR counts for a conninfo that was typed, and never redirects a registered one', () => {
  process.env['PGHOSTADDR'] = '127.0.0.9';
  try {
    assert.equal(parseTarget(givenConninfo({ host: 'h' })).host, '127.0.0.9');
    assert.equal(parseTarget('host=h port=1').host, 'h');
  } finally {
    delete process.env['PGHOSTADDR'];
  }
});
