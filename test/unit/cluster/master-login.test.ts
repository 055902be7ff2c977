/** The conninfo with which an operator's own role goes from a standby to the master. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ownConninfoAt } from '../../../src/cluster/polls/master-login.js';
import { keywordOf } from '../../../src/core/formats/conninfo.js';

const registered =
  'host=db1 port=5433 user=pgkeeper password=theirs passfile=/p sslcert=/c sslkey=/k sslmode=verify-full sslrootcert=/ca';

function valuesOf(own: string, keywords: string): readonly (string | undefined)[] {
  return keywords.split(' ').map((keyword) => keywordOf(ownConninfoAt(own, registered), keyword));
}

test("it has the master's address and TLS verification, and none of the registered credentials", () => {
  const own = 'host=/tmp port=5432 user=ann dbname=d';
  assert.deepEqual(valuesOf(own, 'host port user dbname'), ['db1', '5433', 'ann', 'd']);
  assert.deepEqual(valuesOf(own, 'sslmode sslrootcert'), ['verify-full', '/ca']);
  assert.doesNotMatch(ownConninfoAt(own, registered), /pgkeeper|passw|passfile|sslcert|sslkey/);
});

test("the operator's password and TLS options stay, but nothing that leads back to the standby", () => {
  const own = 'postgresql://ann:mine@db2/d?hostaddr=10.0.0.2&sslmode=require&target_session_attrs=standby';
  assert.deepEqual(valuesOf(own, 'password sslmode target_session_attrs'), ['mine', 'require', 'any']);
  assert.doesNotMatch(ownConninfoAt(own, registered), /db2|10\.0\.0\.2/);
});
