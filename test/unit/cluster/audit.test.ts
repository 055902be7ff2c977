/** What `check` says about pgaudit. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { warningText } from '../../../src/cluster/diagnosis/finding.js';
import { roleFindings } from '../../../src/cluster/diagnosis/prerequisites/role.js';
import type { ServerFacts } from '../../../src/cluster/polls/server-facts.js';

function warningsFor(value: string, context = {}): string {
  const valuesInForce = { 'pgaudit.log': { value, unit: null, isConfigured: true } };
  const facts: Partial<ServerFacts> = {
    name: 'n1',
    role: 'pgkeeper',
    superuser: true,
    settings: {},
    valuesInForce,
  };
  return roleFindings(facts as ServerFacts, { hasPassword: false, ...context })
    .filter(({ level }) => level !== 'ok')
    .map(warningText)
    .join('\n');
}

test("an audit of the workers' polls is named with its volume and the exemption", () => {
  for (const value of ['all', 'READ', 'all, -misc', 'ddl,misc_set'])
    assert.match(warningsFor(value), /gigabytes a day.*ALTER ROLE "pgkeeper" SET pgaudit.log = 'role, ddl'/);
  for (const value of ['', 'none', 'role, ddl', 'all, -read, -function, -misc'])
    assert.equal(warningsFor(value), '');
  assert.equal(warningsFor('all', { isOperator: true }), '');
  assert.match(warningsFor('ddl', { hasPassword: true }), /password.*= 'role'/);
});
