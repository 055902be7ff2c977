/**
 * Conninfos that work only on their server's own host. 127.0.2.2 stands for another host, because add_node
 * does not treat it as a local address.
 */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { withKeywords } from '../../../src/core/formats/conninfo.js';
import { byHand } from '../../support/by-hand.js';
import { RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
const elsewhere = '127.0.2.2';
const from = (name: string, host: string) => withKeywords(servers.get(name).conninfo(), { host });

before(async () => {
  await servers.create(['n1', 'n2']);
  for (const name of ['n1', 'n2']) {
    await servers.get(name).changeSettings({ listen_addresses: `127.0.0.1,${elsewhere}` });
    await servers.get(name).restart();
  }
  await servers.untilStreaming('n2');
});
after(() => servers.remove());

test('a standby on another host is refused while the master has a local-only conninfo', {
  skip: process.platform !== 'linux',
}, async () => {
  for (const host of ['127.0.0.1', servers.get('n1').folder]) {
    await servers.master.query(`${byHand} delete from pgkeeper.node_info`);
    await servers.add('n1', from('n1', host));
    const { hint } = await servers.refused(
      () => servers.add('n2', from('n2', elsewhere)),
      /^this master is registered with a conninfo that works on this host only/,
    );
    assert.match(hint, /UPDATE pgkeeper\.node_info SET conninfo = .* WHERE name = 'n1'/);
  }
  await servers.master.query('update pgkeeper.node_info set conninfo = $1', [from('n1', elsewhere)]);
  await servers.add('n2', from('n2', elsewhere));
  await servers.del('n2');
  await servers.master.query('update pgkeeper.node_info set conninfo = $1', [from('n1', '127.0.0.1')]);
  await servers.add('n2', from('n2', '127.0.0.1'));
});
