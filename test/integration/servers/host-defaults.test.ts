/** `init`, `join` and `password show` without -D and --name, and the memory settings, on hosts with Debian's servers. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { succeedsAs } from '../../../src/host/machine/owner.js';
import { ownerOfServers } from '../../../src/process/default-owner.js';
import { shellWord } from '../../../src/terminal/command-advice.js';
import { until } from '../../../src/testbed/until.js';
import { program } from '../../support/command-line.js';
import { whyNoDebian } from '../../support/debian-layout.js';
import { PrivateHost, pgkeeperLine as pgkeeper } from '../../support/private-host.js';
import { installation } from '../../support/setup-host.js';

const owner = ownerOfServers();
const skip =
  owner === null || !succeedsAs(owner, 'test', ['-r', program])
    ? 'needs root, and a clone that the owner of the server can read'
    : (whyNoDebian(installation) ?? false);

const { major } = installation;
const main = `/etc/postgresql/${major}/main`;
const init = `${pgkeeper} init --no-service`;
const join = `${pgkeeper} join --from 10.0.0.1 --force --no-service`;
const sizesSql = `select string_agg(current_setting(name), ' ')
  from unnest('{shared_buffers,effective_cache_size,maintenance_work_mem,work_mem}'::text[]) name`;

const started: PrivateHost[] = [];
const stopHosts = (): Promise<unknown> => Promise.all(started.splice(0).map((host) => host.stop()));

const createServer = `pg_createcluster --start ${major} main`;

/** Two connected hosts without a server. The first has 2 GB of memory. */
async function newHosts(
  first: string,
  second: string,
  megabytes: number,
): Promise<[PrivateHost, PrivateHost]> {
  const hosts = await Promise.all([PrivateHost.start(first, 2048), PrivateHost.start(second, megabytes)]);
  started.push(...hosts);
  await hosts[0].connectTo(hosts[1]);
  return hosts;
}

async function sql(host: PrivateHost, text: string): Promise<string> {
  return (await host.succeed(`runuser -u postgres -- psql -XAtq -c ${shellWord(text)}`)).out.trim();
}

async function fails(host: PrivateHost, line: string, code: number, message: RegExp): Promise<void> {
  const outcome = await host.run(line);
  assert.match(outcome.err, message);
  assert.equal(outcome.code, code);
}

const startWorker = (host: PrivateHost, path = main): Promise<unknown> =>
  host.succeed(`${pgkeeper} worker -D ${path} >/run/worker.log 2>&1 &`);

/** The steps of `init --pooler` for the node, without those for the pool, which need systemd. */
async function initSized(host: PrivateHost, more: object): Promise<string> {
  const from = (path: string): string =>
    `await import('${new URL(`../../../src/setup/${path}.js`, import.meta.url)}')`;
  const options = {
    name: 'n1',
    dbname: 'postgres',
    timeout: '60s',
    service: false,
    pooler: true,
    ...more,
  };
  const script = `const options = ${JSON.stringify(options)};
    const ready = await (${from('init/preparation')}).prepareInit(options);
    if (!options.dryRun) await (${from('../host/machine/plan')}).runSteps((${from('init/init')}).initSteps(ready, options));
    console.error(ready.notes.join('\\n'), ready.memorySteps.length, 'steps for the memory');`;
  return (await host.succeed(`${shellWord(process.execPath)} --input-type=module -e ${shellWord(script)}`))
    .err;
}

describe('a host with one server', { concurrency: false, skip }, () => {
  let db1: PrivateHost;
  let db2: PrivateHost;
  let password = '';

  before(async () => {
    [db1, db2] = await newHosts('db1.example.com', 'localhost', 2048);
    await db1.succeed(createServer);
  });
  after(stopHosts);

  test('no server, several servers and the name localhost each say what to give', async () => {
    await fails(db2, init, 2, /no server .* was found on this host\n.*-D/);
    await db2.succeed(createServer);
    await fails(db2, join, 2, /the host name "localhost" cannot be the name of a node\n.*--name/);
    await db2.succeed(
      `hostname db2; cp -a ${main} ${main}2; sed -i s,/main,/other, ${main}2/postgresql.conf`,
    );
    await fails(db2, join, 2, /several servers: \S+main, \S+main2\n.*-D/);
    await db2.succeed(`rm -r ${main}2`);
  });

  test('init shows the password and a short line only on a terminal, and sizes nothing without --pooler', async () => {
    const { code, out } = await db1.onTerminal(`${init} --restart`);
    assert.equal(code, 0, out);
    password = (await db1.succeed(`${pgkeeper} password show`)).out.trim();
    assert.ok(out.includes(`\n  ${password}\n`), out);
    assert.ok(out.includes(`\n  pgkeeper join --from 10.0.0.1 --force --no-service\n`), out);
    assert.doesNotMatch(out, /scp/);
    assert.equal(await sql(db1, sizesSql), '128MB 4GB 64MB 4MB');

    await db1.succeed('hostname renamed');
    const [piped, json] = [await db1.succeed(init), await db1.onTerminal(`${init} --json`)];
    assert.match(
      piped.out,
      new RegExp(`^pgkeeper join --from .* --password-file \\S+ -D ${main} --name db2 .*\n$`),
    );
    assert.match(json.out, /"node": "db1"/);
    assert.ok(!(piped.out + piped.err + json.out).includes(password));
  });

  test("password show is for root and the server's user, and root reads with that user's rights", async () => {
    const show = `${pgkeeper} password show --json`;
    const { passfile, ...shown } = JSON.parse((await db1.succeed(`runuser -u postgres -- ${show}`)).out);
    assert.deepEqual(shown, { step: 'show', role: 'pgkeeper', password });
    await fails(db1, `runuser -u nobody -- ${show}`, 4, /sudo -u postgres/);
    await db1.succeed(`chown root ${passfile}`);
    await fails(db1, show, 4, /has no password file/);
    await db1.succeed(`chown postgres ${passfile}`);
    await fails(db2, show, 4, /has no password file/);
    assert.match((await db1.succeed(`${pgkeeper} restore close`)).out, /^No copy is open for \S+main/);
  });

  const findings = async (): Promise<string> => {
    const text = (await db1.run(`cat /var/lib/postgresql/${major}/main/pg_stat_tmp/pgkeeper.diagnosis`)).out;
    const found = [...text.matchAll(/"code":"([\w-]+)","subject":"[^"]*","isPlanned":(\w+)/g)];
    return found.map(([, code, isPlanned]) => `${code}:${isPlanned === 'true' ? 'planned' : 'pages'}`).join();
  };

  /** Only for a moment, because these hosts could not join a cluster that asks for a pool. */
  async function withHostSetup(work: () => Promise<unknown>): Promise<void> {
    const [file, reload] = [`${main}/conf.d/host-setup.conf`, 'select pg_reload_conf()'];
    await db1.succeed(`echo "pg_keeper.host_setup = 'pool'" > ${file}; chmod 644 ${file}`);
    await sql(db1, reload);
    try {
      await work();
    } finally {
      await db1.succeed(`rm ${file}`);
      await sql(db1, reload);
    }
  }

  test('with host_setup, it is planned work that a single node cannot fail over', async () => {
    await startWorker(db1);
    await until('the finding', async () => /failover:pages/.test(await findings()));
    await withHostSetup(() =>
      until('nothing pages', async () => /^(?!.*pages).*failover/.test(await findings())),
    );
  });

  test('--force without -D keeps a stopped server with data, in join and in a restore', async () => {
    await sql(db2, 'create table precious ()');
    await db2.succeed(`pg_ctlcluster ${major} main stop`);
    for (const line of [`PGPASSWORD=${password} ${join}`, `${init} --from-backup false --force`])
      await fails(db2, line, 4, new RegExp(`has been used.*nothing was changed\n.*add -D ${main}`));
    await db2.succeed(`PGPASSWORD=${password} ${join} -D ${main} --dry-run`);
    await db2.succeed(`pg_ctlcluster ${major} main start`);
    await fails(db2, `PGPASSWORD=${password} ${join}`, 4, /holds a server of another cluster/);
    await sql(db2, 'drop table precious');
  });

  test('a host name that is registered at another address is refused', async () => {
    await db2.succeed('hostname db1.elsewhere');
    await fails(db2, `PGPASSWORD=${password} ${join}`, 4, /the name db1 belongs to the node at .*\n.*--name/);
    await db2.succeed('hostname db2');
  });

  test('join asks for the password, refuses a wrong one, and takes a pasted one with a space', async () => {
    const wrong = await db2.onTerminal(join, 'wrong ');
    assert.match(wrong.out, /password authentication failed.*\n.*pgkeeper password show/);
    assert.equal(wrong.code, 3);
    // An interrupted join leaves the unused server like this.
    await db2.succeed(`pg_ctlcluster ${major} main stop`);
    const { code, out } = await db2.onTerminal(join, `${password} `);
    assert.equal(code, 0, out);
    assert.ok(!out.includes(password));
    assert.equal(
      await sql(db1, "select string_agg(name, ' ' order by seqno) from pgkeeper.node_info"),
      'db1 db2',
    );
    await startWorker(db2);
    assert.equal(JSON.parse((await db2.succeed(`${join} --json`)).out).copied, false);
  });

  test('two nodes are planned work for the first hour only', () =>
    withHostSetup(async () => {
      await until('two nodes are planned', async () => (await findings()) === 'two-nodes:planned');
      await sql(db1, "update pgkeeper.events set at = at - interval '61 min'");
      await until('the hour has ended', async () => /two-nodes:pages/.test(await findings()));
    }));

  test("join asks again if this host has a former cluster's password", async () => {
    await db2.succeed("sed -i 's/[^:]*$/former/' /var/lib/postgresql/.pgkeeper/*.pgpass");
    const { code, out } = await db2.onTerminal(`${join} --dry-run`, password);
    assert.match(out, /Password for user pgkeeper/);
    assert.equal(code, 0, out);
  });
});

describe('the memory settings of init --pooler', { concurrency: false, skip }, () => {
  after(stopHosts);

  async function joinSmaller(master: PrivateHost, node: PrivateHost, place: string): Promise<string> {
    const password = (await master.succeed(`${pgkeeper} password show ${place}`)).out.trim();
    return (await node.succeed(`PGPASSWORD=${password} ${join} ${place}`)).err;
  }

  test("Debian's unused server keeps the user's values, and a smaller host lowers the others", async () => {
    const [n1, n2] = await newHosts('n1', 'n2', 1024);
    await Promise.all([n1, n2].map((host) => host.succeed(createServer)));
    const plan = (): Promise<string> => initSized(n1, { dataDirectory: main, dryRun: true });
    await sql(n1, 'create table used ()');
    assert.match(await plan(), /0 steps/);
    await sql(n1, 'drop table used');
    assert.match(
      await initSized(n1, {
        dataDirectory: '/var/lib/postgresql/new',
        port: '5433',
        dryRun: true,
      }),
      /also has \S+main.*0 steps/s,
    );

    await sql(n1, "alter system set work_mem = '7MB'");
    await n1.succeed(
      `sed -i 's/^#maintenance_work_mem = 64MB/maintenance_work_mem = 70MB/' ${main}/postgresql.conf`,
    );
    await initSized(n1, { dataDirectory: main, restart: true });
    assert.equal(await sql(n1, sizesSql), '512MB 1536MB 70MB 7MB');
    await startWorker(n1);
    const joined = await joinSmaller(n1, n2, '');
    assert.match(joined, /note: with 1.0 GB .*: shared_buffers = 256MB, effective_cache_size = 768MB\n/);
    assert.doesNotMatch(joined, /not taken over/);
    assert.equal(await sql(n2, sizesSql), '256MB 768MB 70MB 7MB');
    await startWorker(n2);
    const check = (await n1.run(`${pgkeeper} check --verbose`)).out;
    assert.match(check, /settings are the same on every node/);
    await stopHosts();
  });

  test('the lower values of a new server outlast a fresh copy, until pgkeeper set replaces them', async () => {
    const [n1, n2] = await newHosts('n1', 'n2', 512);
    const data = '/var/lib/postgresql/data';
    await initSized(n1, { dataDirectory: data, set: ['work_mem=6MB'], async: true });
    assert.equal(await sql(n1, sizesSql), '512MB 1536MB 128MB 6MB');
    await startWorker(n1, data);
    await joinSmaller(n1, n2, `-D ${data}`);
    assert.equal(await sql(n2, sizesSql), '128MB 384MB 32MB 6MB');
    await startWorker(n2, data);
    const onMaster = `PGDATA=${data} runuser -u postgres -- ${pgkeeper}`;
    await until('n2 votes', async () => /votes held 2 of 2/.test((await n1.run(`${onMaster} status`)).out));
    await n1.succeed(`${onMaster} rebuild n2 --yes`);
    assert.equal(await sql(n2, sizesSql), '128MB 384MB 32MB 6MB');
    await n1.succeed(`${onMaster} set maintenance_work_mem=48MB`);
    assert.equal(await sql(n1, sizesSql), '512MB 1536MB 48MB 6MB');
    assert.equal(await sql(n2, sizesSql), '128MB 384MB 48MB 6MB');
  });
});
