/** The sources of an old password that only the worker on that host can see. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { findPasswordOverrides } from '../../../src/daemon/jobs/password-overrides.js';

test("finds ~/.pgpass, a service and the server's environment, and leaves other roles alone", (context) => {
  const home = mkdtempSync(join(tmpdir(), 'overrides-'));
  context.after(() => rmSync(home, { recursive: true }));
  const conninfo = `host=127.0.0.1 user=k passfile=${home}/own`;
  const servers = [{ name: 'n1', kind: 'node', seqno: 1, conninfo, database: 'postgres' } as const];
  const find = (primaryConninfo: string, serverEnvironment: Record<string, string> = {}) =>
    findPasswordOverrides(
      { ownConninfo: conninfo, primaryConninfo, servers, serverEnvironment, home },
      { old: 'old', next: 'new' },
    );
  assert.deepEqual(find('user=k'), []);
  writeFileSync(join(home, '.pgpass'), '*:*:replication:*:old\n', { mode: 0o600 });
  writeFileSync(join(home, 'services'), '[up]\nuser=k\npassword=old\n');
  assert.deepEqual(find('user=k'), ['primary-conninfo']);
  assert.deepEqual(find(`service=up servicefile=${home}/services passfile=${home}/own`), [
    'primary-conninfo',
  ]);
  assert.deepEqual(find(conninfo, { PGPASSWORD: 'old' }), ['server-environment']);
  assert.deepEqual(find('user=replicator password=old'), []);
  assert.deepEqual(find(conninfo), []);
});
