/** The scripts and the HAProxy of the rendered chart, as plain processes beside three nodes on loopback. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, cpSync, statSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { readFileOrEmpty } from '../../../src/process/read-file-or-empty.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { environment, program } from '../../support/command-line.js';
import { RenderedChart, whyNoHelm } from '../../support/kubernetes-chart.js';
import { succeeds } from '../../support/loopback-cluster.js';
import { RunCluster } from '../../support/run-cluster.js';
import { installation } from '../../support/setup-host.js';
import { skipLoudly } from '../../support/skip.js';

type Variables = Readonly<Record<string, string>>;

interface Process {
  output: string;
  readonly ended: Promise<unknown[]>;
}

describe('the scripts of the chart', { concurrency: false, skip: whyNoHelm() }, () => {
  const cluster = new RunCluster();
  const groups = new Set<number>();
  const path = (name: string): string => join(cluster.folder, name);
  let rendered: RenderedChart;

  before(async () => {
    rendered = new RenderedChart('');
    await cluster.prepare();
    // The owner of the servers may have no access to the clone or to this Node.js.
    cpSync(join(program, '..'), path('dist'), { recursive: true });
    cpSync(join(program, '../../package.json'), path('package.json'));
    // A copy of a Node.js with a libnode would not find that library.
    (readFileOrEmpty('/proc/self/maps').includes('/libnode.so') ? symlinkSync : cpSync)(
      process.execPath,
      path('node'),
    );
    chmodSync(cluster.file('pgkeeper', `#!/bin/sh\nexec node ${path('dist/pgkeeper.js')} "$@"\n`), 0o755);
  });

  after(async () => {
    for (const group of groups) process.kill(-group, 'SIGKILL');
    await cluster.remove();
  });

  /** Runs as the owner of the servers. */
  function start([command = '', ...args]: readonly string[], variables: Variables): Process {
    const { uid, gid } = statSync(cluster.folder);
    const PATH = [cluster.folder, installation.binDirectory, process.env['PATH']].join(':');
    const env = environment({ PATH, HOME: cluster.folder, ...variables });
    const child = spawn(command, args, { uid, gid, env, cwd: '/', detached: true });
    const pid = child.pid ?? assert.fail(`${command} did not start`);
    groups.add(pid);
    child.on('exit', () => groups.delete(pid));
    const started = { output: '', ended: once(child, 'close') };
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk) => (started.output += chunk));
    return started;
  }

  const startContainer = (name: string, variables: Variables): Process =>
    start(rendered.container(name).args ?? [], { ...rendered.variables(name), ...variables });

  async function untilLogged(started: Process, pattern: RegExp): Promise<void> {
    await until(`the log has ${pattern}`, () => pattern.test(started.output), 90_000).catch(() =>
      assert.match(started.output, pattern),
    );
  }

  /** The variables of the kubelet, for a Service that leads to the node with that index. */
  function service(ordinal: number, index = ordinal): Variables {
    const { host, port, httpPort } = cluster.nodes[index] ?? assert.fail();
    const prefix = `DB_PGKEEPER_${ordinal}_SERVICE`;
    return {
      [`${prefix}_HOST`]: host,
      [`${prefix}_PORT_POSTGRESQL`]: `${port}`,
      [`${prefix}_PORT_HTTP`]: `${httpPort}`,
    };
  }

  /** The exit code and the output. */
  async function hook(variables: Variables = {}): Promise<string> {
    const [{ host, port }] = cluster.nodes;
    const services = { ...service(0), ...service(1), ...service(2) };
    const started = startContainer('check', { PGHOST: host, PGPORT: `${port}`, ...services, ...variables });
    return `${(await started.ended)[0]} ${started.output}`;
  }

  const startNode = (ordinal: number): void =>
    void cluster.nodes[ordinal]?.start({ PGKEEPER_NAME: `db-pgkeeper-${ordinal}` });

  cluster.step('before an installation, the hook passes without a Secret', async () => {
    assert.equal(await hook({ DB_PGKEEPER_0_SERVICE_HOST: '' }), '0 ');
  });

  cluster.step('all pods are replaced only if each node is stopped or has no data', async () => {
    for (const ordinal of [1, 2]) startNode(ordinal);
    for (const node of cluster.nodes.slice(1)) await node.shows(/waiting/);
    assert.match(await hook({ REPLACES_ALL: 'true' }), /^1 .*refused: .* add the value force=true/s);
    assert.match(await hook({ REPLACES_ALL: 'true', REVISION: '4' }), /^1 .* add --set force=5/s);
    const stopped = { REPLACES_ALL: 'true', STOPPED: 'db-pgkeeper-0' };
    assert.match(await hook(stopped), /^0 No node runs a server/);
    assert.match(await hook({ ...stopped, RESTORE_PROBLEM: 'no restore' }), /^1 .*refused: no restore/);
    assert.match(await hook({ ...stopped, ...service(3, 2) }), /^1 .*Keep the number of replicas/);
    startNode(0);
    await cluster.inService();
    // The nodes have started since Helm looked at their pods.
    const STOPPED = 'db-pgkeeper-0 db-pgkeeper-1 db-pgkeeper-2';
    assert.match(await hook({ ...stopped, STOPPED, FORCE: 'true' }), /^1 .*refused/s);
  });

  cluster.step('the hook reads the password as the nodes do', async () => {
    for (const PGPASSWORD of ['a secret\n', '\ufeffa secret\r\nmore', '*:*:*:pgkeeper:a\\ secret\n'])
      assert.equal(await hook({ PGPASSWORD }), '0 ');
  });

  cluster.step('while the Secret and the role differ, the hook refuses only a removal', async () => {
    assert.match(await hook({ PGPASSWORD: 'another' }), /^0 /);
    assert.match(await hook({ PGPASSWORD: 'another', ...service(3, 2) }), /^1 .*the same password/s);
  });

  cluster.step('the hook refuses an empty backup_command that would end the backups', async () => {
    const set = (...args: string[]) => succeeds(cluster.command(cluster.nodes[0], 'set', ...args));
    await set('pg_keeper.backup_command=');
    assert.equal(await hook({ PGPASSWORD: 'a secret' }), '0 ');
    assert.match(
      await hook({ PGPASSWORD: 'a secret', TAKES_BACKUPS: 'true' }),
      /^1 .*pgkeeper set --reset pg_keeper.backup_command/s,
    );
    await set('--reset', 'pg_keeper.backup_command');
    assert.equal(await hook({ PGPASSWORD: 'a secret', TAKES_BACKUPS: 'true' }), '0 ');
  });

  cluster.step('HAProxy listens on IPv4 and IPv6, and takes nodes with IPv6 addresses', async (context) => {
    if (!/ lo$/m.test(readFileOrEmpty('/proc/net/if_inet6')))
      return skipLoudly(context, 'loopback has no IPv6');
    const [master] = cluster.nodes;
    const ports: Record<string, number> = { 5432: master.port, 8008: master.httpPort };
    for (const port of [1, 5000, 5001, 8404]) ports[port] = await freePort(master.host);
    const configuration = rendered
      .file('haproxy.cfg')
      .replace(/(?<=:|port )\d+\b/g, (port) => `${ports[port]}`)
      .replaceAll('bind :', 'bind 127.0.0.1:')
      .replaceAll('bind [::]', 'bind [::1]');
    start(['haproxy', '-db', '-n', '50', '-f', cluster.file('haproxy.cfg', configuration)], {
      DB_PGKEEPER_0_SERVICE_HOST: '::ffff:7f00:1',
      DB_PGKEEPER_1_SERVICE_HOST: '::1',
      DB_PGKEEPER_2_SERVICE_HOST: '::1',
    });
    for (const host of ['127.0.0.1', '[::1]']) {
      await until('the probe answers', async () => (await fetch(`http://${host}:${ports[8404]}/`)).ok);
      for (const port of [5000, 5001]) {
        const uri = `postgresql://pgkeeper@${host}:${ports[port]}/postgres`;
        await untilLogged(
          start(['psql', '-XAtw', uri, '-c', 'show pg_keeper.node_name'], { PGPASSWORD: 'a secret' }),
          /^db-pgkeeper-0/,
        );
      }
    }
  });
});
