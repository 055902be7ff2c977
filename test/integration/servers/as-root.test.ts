/** The commands of the README as root, without a role, on a host that `init` has set up. */
import assert from 'node:assert/strict';
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { succeedsAs } from '../../../src/cli/commands/setup/owner.js';
import { ownerOfServers } from '../../../src/process/default-owner.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { SetupHost, setupFolder } from '../../support/setup-host.js';

const owner = ownerOfServers();
const skip =
  owner === null || !succeedsAs(owner, 'test', ['-r', program])
    ? 'needs root, and a clone that the owner of the server can read'
    : false;

describe('commands as root', { concurrency: false, skip }, () => {
  let folder = '';
  let host: SetupHost;
  let port = '';

  /** The port keeps the commands away from a server that this machine may have at 5432. */
  async function ends(args: readonly string[], code: number, variables = {}): Promise<string> {
    const { code: actual, out, err } = await host.run(args, { PGPORT: port, ...variables });
    assert.equal(actual, code, `${args.join(' ')}: ${out}${err}`);
    return out + err;
  }

  before(async () => {
    folder = setupFolder();
    host = new SetupHost(folder, 'n1');
    port = String(await freePort('127.0.0.1'));
    const place = ['--host', '127.0.0.1', '--port', port, '--passfile', join(folder, 'pgpass')];
    const { code, err } = await host.setUp('init', ...place);
    assert.equal(code, 0, err);
    host.startWorker();
    await until('n1 is master', async () => /^master/.test(await ends(['role'], 0)));
  });

  after(async () => {
    await host.remove();
    rmSync(folder, { recursive: true, force: true });
  });

  test("they log in as the server's owner", async () => {
    assert.match(await ends(['status'], 0), /n1 .*master/);
    assert.match(await ends(['check'], 1), /there is only one voter[\s\S]* 0 warnings/);
    assert.match(await ends(['explain'], 0), /n1/);
    assert.match(await ends(['events'], 0), /n1/);
    assert.ok((await ends(['uri'], 0)).includes(`//${owner?.name}@127.0.0.1:${port}/postgres`));
  });

  test('a role or a database that was named keeps its meaning', async () => {
    assert.match(await ends(['status', '-U', 'root'], 3), /role "root" does not exist/);
    assert.match(await ends(['status'], 3, { PGUSER: 'root' }), /role "root" does not exist/);
    assert.match(await ends(['status', '-d', 'template1'], 1), /template1|another database/);
  });

  test('a file that only root may read can be given', async () => {
    const file = join(folder, 'secret');
    writeFileSync(file, 'hunter2\n', { mode: 0o600 });
    const args = ['add-witness', 'w', 'host=127.0.0.1 port=1', '--password-file', file];
    assert.match(await ends(args, 4), /a witness needs two registered nodes/);
  });

  test('an existing role "root" is used', async () => {
    await host.query('create role root login superuser');
    assert.match(await ends(['uri', '-d', 'postgres'], 0), /\/\/root@/);
    await host.query('drop role root');
  });

  test("the workers' role is used if pg_hba.conf does not admit the owner", async () => {
    const rules = host.text('pg_hba.conf');
    const reloadWith = (text: string): void => {
      writeFileSync(join(host.data, 'pg_hba.conf'), text);
      process.kill(Number.parseInt(host.text('postmaster.pid'), 10), 'SIGHUP');
    };
    reloadWith(rules.replace('local all all peer', ''));
    await until('the rule is gone', async () =>
      (await ends(['uri'], 0, { PGDATA: host.data })).includes('//pgkeeper@'),
    );
    reloadWith(rules);
    await until('the rule is back', () => host.query('select'));
  });

  test('uninstall saves the registry and all events in a private file, and names it', async () => {
    await host.query(`insert into pgkeeper.events (epoch, node, code, sentence)
      select 1, 'n1', 'filler', 'it''s "' || n || '"' from generate_series(1, 4500) n`);
    const output = await ends(['uninstall', '-D', host.data], 0);
    const [, path = ''] = /are saved in (.*\.json)\.$/m.exec(output) ?? [];
    const { mode, uid } = statSync(path);
    assert.deepEqual([mode & 0o777, uid], [0o600, owner?.uid]);
    const saved: Record<string, Record<string, unknown>[]> = JSON.parse(readFileSync(path, 'utf8'));
    assert.equal(saved['node_info']?.[0]?.['name'], 'n1');
    assert.equal(saved['cluster_state']?.[0]?.['master'], 'n1');
    const fillers = saved['events']?.filter(({ code }) => code === 'filler') ?? [];
    assert.deepEqual([fillers.length, fillers.at(-1)?.['sentence']], [4500, `it's "4500"`]);
    assert.doesNotMatch(await ends(['uninstall', '-D', host.data], 0), /save/);
  });
});
