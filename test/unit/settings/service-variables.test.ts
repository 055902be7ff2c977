/** The kubelet describes each Service in variables, and the name of a Service may begin with pgkeeper. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { misspeltVariables } from '../../../src/settings/misspellings.js';

test('the variables of Services are not taken for misspelt settings', () => {
  const fields = Object.entries({
    SERVICE_HOST: '10.0.0.1',
    SERVICE_PORT: '5432',
    SERVICE_PORT_POSTGRESQL: '5432',
    PORT: 'tcp://10.0.0.1:5432',
    PORT_5432_TCP: 'tcp://10.0.0.1:5432',
    PORT_5432_TCP_PROTO: 'tcp',
    PORT_5432_TCP_PORT: '5432',
    PORT_53_UDP_ADDR: '10.0.0.1',
  });
  for (const service of ['PGKEEPER', 'PGKEEPER_0', 'PGKEEPER_PROD_READ', 'PG_KEEPER_PGKEEPER']) {
    const env = Object.fromEntries(fields.map(([field, value]) => [`${service}_${field}`, value]));
    assert.deepEqual(misspeltVariables(env), []);
  }
  assert.equal(misspeltVariables({ PGKEEPER_HTTP_PORT: '8008' }).length, 1);
});
