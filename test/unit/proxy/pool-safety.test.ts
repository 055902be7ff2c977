/** What an operator may set in a pool, and when a running pool counts as safe. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isSameList, servesPools, trackedIn } from '../../../src/postgres/upkeep/pool-module.js';
import { safeSettings } from '../../../src/proxy/files/pool-safety.js';
import { trackedParameters } from '../../../src/proxy/files/pool-session.js';
import { settingLines } from '../../../src/proxy/files/pool-settings.js';

const given = (...texts: readonly string[]) => safeSettings(settingLines(texts));
const running = (list: string) => trackedIn(new Map([['track_extra_parameters', list]]));

test('track_extra_parameters adds names, each once', () => {
  const { tracked, lines } = given(
    'track_extra_parameters=App.Tenant, intervalstyle,TimeZone "app.user"',
    'TRACK_EXTRA_PARAMETERS=app.tenant',
  );
  assert.equal(tracked, trackedParameters(['app.tenant', 'app.user']));
  assert.ok(lines.every((line) => line.startsWith(';')));
  assert.equal(given('track_extra_parameters=').tracked, trackedParameters());
});

test('a name cannot leave the quotes of connect_query, or be one of the module', () => {
  for (const name of ["a'b", 'a$$b', 'a;b', 'a.', '1a', 'pg_keeper.pool', 'pgk.p32'])
    assert.throws(() => given(`track_extra_parameters=${name}`), /is no setting that a client could give/);
});

test('PgBouncer keeps the prepared statements of clients apart', () => {
  for (const value of ['0', '00', '-1', ''])
    assert.throws(() => given(`max_prepared_statements=${value}`), /another client's prepared statement/);
  assert.deepEqual(given('max_prepared_statements=500').lines, ['max_prepared_statements = 500\n']);
});

test('the reset that release 0.9.0 has offered is accepted, and does not run', () => {
  const { lines } = given('server_reset_query=RESET ALL; RESET ROLE', 'server_reset_query_always=1');
  assert.deepEqual(
    lines.map((line) => line[0]),
    [';', ';'],
  );
});

test('a running pool is safe only with the carriers, and with the same list in its sessions', () => {
  const list = trackedParameters();
  assert.equal(running(list), list);
  assert.equal(running('IntervalStyle'), null);
  assert.ok(isSameList(list, list.toUpperCase()));
  assert.ok(!isSameList(list, trackedParameters(['app.tenant'])) && !isSameList(list, ''));
});

test('versions of the module are compared as numbers', () => {
  assert.deepEqual([null, '', '6', '7', '10'].map(servesPools), [false, false, false, true, true]);
});
