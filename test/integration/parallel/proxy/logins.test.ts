/** No client gets in through a real HAProxy by a rule without a password, and no rule or file is misread in silence. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import pg from 'pg';
import type { TestNode } from '../../../../src/testbed/cluster.js';
import { until } from '../../../../src/testbed/until.js';
import { program } from '../../../support/command-line.js';
import { ConfiguredProxy } from '../../../support/configured-proxy.js';
import { startListeners } from '../../../support/haproxy.js';
import type { Address } from '../../../support/http-client.js';
import { InstalledCluster } from '../../../support/installed-cluster.js';
import { installation } from '../../../support/setup-host.js';
import { whyMissing } from '../../../support/shipped-config.js';

describe('logins by the address of a proxy', {
  concurrency: false,
  skip: whyMissing('haproxy') ?? false,
}, () => {
  const cluster = new InstalledCluster({ nodes: 2, installation, program });
  let proxy: ConfiguredProxy;
  const forNodes = 'host all app 127.0.0.0/8 trust';
  const named = /"host all app 127\.0\.0\.0\/8 trust", asks for no password from 127\.0\.0\.1/;

  const pathOn = ({ server }: TestNode, name: string): string => join(server.dataDirectory, name);
  const listOn = (node: TestNode): string => readFileSync(pathOn(node, 'pgkeeper.proxies'), 'utf8');
  const untilListed = (node: TestNode, text: string): Promise<unknown> =>
    until(`${node.name} lists ${text}`, () => listOn(node) === text);
  const command = (...args: readonly string[]) => cluster.attempt(cluster.node('n1'), ...args);
  const give = (rules: string) => {
    writeFileSync(join(cluster.folder, 'rules'), rules);
    return command('hba', '--file', join(cluster.folder, 'rules'));
  };
  const configure = () =>
    command(
      ...['proxy-config', '--out', proxy.folder],
      ...['--write-port', String(proxy.write.port), '--read-port', String(proxy.read.port)],
    );

  /** Returns when the server has loaded the file. */
  async function editByHand(node: TestNode, hasRule: boolean): Promise<void> {
    const others = readFileSync(pathOn(node, 'pg_hba.conf'), 'utf8').replace(`${forNodes}\n`, '');
    writeFileSync(pathOn(node, 'pg_hba.conf'), hasRule ? `${forNodes}\n${others}` : others);
    const [row] = await node.server.query<{ at: string }>('select now()::text as at, pg_reload_conf()');
    const sql = 'select where pg_conf_load_time() > $1';
    await until('the reload', async () => (await node.server.query(sql, [row?.at])).length > 0);
  }

  async function logIn(address: Address, password = 'wrong'): Promise<void> {
    const client = new pg.Client({ ...address, user: 'app', password, database: 'postgres' });
    await client.connect().finally(() => client.end());
  }

  before(async () => {
    await cluster.create();
    await cluster.node('n1').server.query("create role app login password 'app'");
    await startListeners(cluster);
    proxy = await ConfiguredProxy.create();
  });
  after(async () => {
    proxy.remove();
    await cluster.remove();
  });

  cluster.step(
    'the rule comes first, on a standby only: proxy-config refuses, and writes nothing',
    async () => {
      await editByHand(cluster.node('n2'), true);
      const { code, text } = await configure();
      assert.equal(code, 4, text);
      assert.match(text, /on n2, line 1 of its pg_hba\.conf/);
      assert.match(text, named);
      assert.equal(existsSync(join(proxy.folder, 'haproxy.cfg')), false);
      await editByHand(cluster.node('n2'), false);
      assert.equal((await configure()).code, 0);
    },
  );

  cluster.step('a proxy that starts in spite of the rule gets no client in', async () => {
    await editByHand(cluster.node('n2'), true);
    await proxy.startHaproxy();
    for (const node of cluster.nodes) await untilListed(node, 'guarded 127.0.0.1\n');
    await until('the read port leads to the standby', () =>
      logIn(proxy.read).then(
        () => assert.fail('the client got in'),
        ({ message }: Error) => message.includes('because a proxy runs there'),
      ),
    );
    await editByHand(cluster.node('n2'), false);
  });

  cluster.step('the proxy comes first: hba refuses, and an edit by hand admits nobody', async () => {
    const refusal = await give(`${forNodes}\n`);
    assert.equal(refusal.code, 2, refusal.text);
    assert.match(refusal.text, named);
    await editByHand(cluster.node('n1'), true);
    await assert.rejects(logIn(proxy.write), { code: '28000', message: /because a proxy runs there/ });
    const { code, text } = await command('check');
    assert.equal(code, 1, text);
    assert.match(text, named);
  });

  cluster.step(
    'after an upgrade the rule still admits its clients, and check fails until it is gone',
    async () => {
      const node = cluster.node('n1');
      // No earlier release has written the list.
      await node.worker.stop();
      rmSync(pathOn(node, 'pgkeeper.proxies'));
      node.worker.start();
      await untilListed(node, `open 127.0.0.1\ninherited ${forNodes}\n`);
      await cluster.untilSettled('n1');
      await logIn(proxy.write);
      const { code, text } = await command('check');
      assert.equal(code, 1, text);
      assert.match(text, named);
      await editByHand(node, false);
      await untilListed(node, 'guarded 127.0.0.1\n');
      await assert.rejects(logIn(proxy.write), { code: '28P01' });
      await logIn(proxy.write, 'app');
      assert.doesNotMatch((await command('check')).text, /asks for no password/);
    },
  );

  cluster.step('hba and check report a role that does not exist, among 1,000 rules', async () => {
    const many = Array.from(
      { length: 999 },
      (_, i) => `host postgres app 10.1.${i >> 8}.${i & 255}/32 md5\n`,
    );
    const { code, text } = await give(`host all App all reject\n${many.join('')}`);
    assert.equal(code, 0, text);
    const warning =
      /names the role "App", which does not exist, so it keeps nobody out by that name; if you mean app/;
    assert.match(text, warning);
    assert.match((await command('check')).text, warning);
  });

  cluster.step('a huge value and a password in quotes are refused with the cause', async () => {
    const huge = await command('set', `search_path=${'a'.repeat(120_000)}`);
    assert.deepEqual([huge.code, /the limit is 8192/.test(huge.text)], [2, true], huge.text);
    const [file, { host, port }] = [join(cluster.folder, 'password'), cluster.node('n1').server];
    writeFileSync(file, '"marker"\n');
    const { code, text } = await cluster.attempt(
      cluster.node('n2'),
      ...['join', '--from', `${host}:${port}`, '--password-file', file, '--name', 'n3', '--no-service'],
      ...['-D', join(cluster.folder, 'n3'), '--bin-directory', installation.binDirectory],
    );
    assert.deepEqual([code, /has quotes around the value/.test(text)], [2, true], text);
  });
});
