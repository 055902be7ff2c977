/** The text of the workers' password file during and after a change. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Target } from '../../../src/postgres/client/node-address.js';
import { passwordInLines } from '../../../src/postgres/client/passfile.js';
import {
  withOnePassword,
  withPasswordForOthers,
  withServerLine,
} from '../../../src/process/passfile-lines.js';

const at = (host: string): Target => ({
  host,
  calledHost: host,
  port: 5432,
  database: 'postgres',
  user: 'k',
});

test('known servers keep their password, and new or removed ones get the new one', () => {
  const before = withServerLine(withServerLine('*:*:*:k:old\n', at('removed'), 'old'), at('/socket'), 'old');
  const after = withPasswordForOthers(before, [at('late')], 'k', 'new');
  assert.deepEqual(
    ['late', '/socket', 'removed', 'joins'].map((host) => passwordInLines(after.split('\n'), at(host))),
    ['old', 'old', 'new', 'new'],
  );
  assert.equal(withPasswordForOthers(after, [at('late')], 'k', 'new'), after);
});

test("the end of a change corrects the operator's lines for the cluster, and no others", () => {
  const before = 'other:*:*:k:old\n*:*:replication:k:old\na:*:*:*:old\n*:*:*:k:old\n';
  assert.equal(
    withOnePassword(withServerLine(before, at('a'), 'new'), [at('a')], 'k', 'new'),
    'other:*:*:k:old\n*:*:replication:k:new\na:*:*:k:new\na:*:*:*:old\n*:*:*:k:new\n',
  );
});
