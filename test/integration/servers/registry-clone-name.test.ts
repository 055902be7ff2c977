/**
 * `clone` refuses the name of a node on another host, and of any node while the master is lost. Under that
 * name, the copy would count as having that node's commits.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { failed } from '../../support/outcomes.js';
import { installation, RegistryServers } from '../../support/registry-servers.js';

const servers = new RegistryServers();
const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-name-'));

before(async () => {
  await servers.create(['n1', 'n2', 'n3']);
  await servers.add('n1', servers.master.conninfo());
  await servers.untilStreaming('n2');
  await servers.add('n2', servers.get('n2').conninfo());
  await servers.untilStreaming('n3');
  await servers.add('n3', servers.get('n3').conninfo());
  await until('n2 knows of n3', async () => {
    const rows = await servers.get('n2').query(`select from pgkeeper.node_info where name = 'n3'`);
    return rows.length === 1;
  });
});
after(async () => {
  await servers.remove();
  rmSync(folder, { recursive: true, force: true });
});

test('a copy on another host cannot take the name of a node, which may only be down', async () => {
  await servers.get('n2').stop();
  const from = ['clone', '--from', servers.master.conninfo(), '-D', join(folder, 'data')];
  const clone = [...from, '--bin-directory', installation.binDirectory, '--name', 'n2'];
  const outcome = await pgkeeper([...clone, '--set', 'port=1234']);
  failed(outcome, 4, /n2 is a node at [\s\S]*this copy would be elsewhere[\s\S]*--name/);
  await servers.get('n2').start();
  await servers.untilStreaming('n2');
});

test('the lost master is not cloned from a standby under its own name', async () => {
  await servers.master.stop();
  const from = ['clone', '--from', servers.get('n2').conninfo(), '-D', join(folder, 'data')];
  const outcome = await pgkeeper([...from, '--bin-directory', installation.binDirectory, '--name', 'n1']);
  failed(outcome, 4, /n1 was the last master, and there is no master now[\s\S]*pgkeeper failover/);
});

test('nor is a lost node that this standby lists as asynchronous, because its cluster state may be old', async () => {
  await servers.get('n3').stop();
  const from = ['clone', '--from', servers.get('n2').conninfo(), '-D', join(folder, 'data')];
  const outcome = await pgkeeper([...from, '--bin-directory', installation.binDirectory, '--name', 'n3']);
  failed(outcome, 4, /n3 is a node, and there is no master now[\s\S]*pgkeeper failover/);
});
