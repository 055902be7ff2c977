/** The options and the settings of the pools in containers. test/containers runs the pools. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parsePeers } from '../../../src/run/peer-list.js';
import { formatIni } from '../../../src/run/pool/pool-options.js';
import { poolPort, poolsIn, withPools } from '../../../src/run/pool/pool-setting.js';

const flags = { target: '127.0.0.1:5000', listen: '*:6432', passwordFile: '/password' };

test('the list of pools changes, and the entries of other PgBouncers stay', () => {
  const pools = parsePeers('a,b:7000', '--pools', poolPort);
  const own = "host=own port=6432 user=admin password='x;y'";
  const both = withPools(own, pools, pools);
  assert.equal(both, `${own}; host=a port=6432 user=pgkeeper_pool; host=b port=7000 user=pgkeeper_pool`);
  assert.deepEqual(poolsIn(withPools(both, pools, pools.slice(1)), pools), pools.slice(1));
  assert.equal(withPools(both, pools, []), own);
});

test('given settings come last in pgbouncer.ini, and wrong options are refused', () => {
  const ini = formatIni({ ...flags, set: ['', 'max_client_conn=900\r\n Default_Pool_Size = 7'] }, '/tmp');
  assert.match(ini, /\nmax_client_conn = 900\ndefault_pool_size = 7\n$/);
  for (const [wrong, reason] of [
    [{ set: ['Pool_Mode=session'] }, /decides Pool_Mode/],
    [{ set: ['client_tls_sslmode=disable'] }, /decides client_tls_sslmode/],
    [{ set: ['a=1\n[databases]'] }, /NAME=VALUE/],
    [{ requireTls: true }, /--tls-cert and --tls-key/],
    [{ sessions: '1' }, /2 or more/],
    [{ sessions: 'many' }, /whole number/],
    [{ target: 'a,b' }, /one address/],
    [{ listen: '6432' }, /ADDRESS:PORT/],
  ] as const)
    assert.throws(() => formatIni({ ...flags, ...wrong }, '/tmp'), reason);
});
