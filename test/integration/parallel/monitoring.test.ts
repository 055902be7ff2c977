/** Metrics in a real Prometheus, role_command, event_command and log_format, on one cluster of three nodes. */

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe } from 'node:test';
import { requiringToken } from '../../../src/http/token.js';
import type { TestNode } from '../../../src/testbed/cluster.js';
import { freePort } from '../../../src/testbed/free-port.js';
import { until } from '../../../src/testbed/until.js';
import { pgkeeper } from '../../support/command-line.js';
import { FailoverCluster, stepsOn } from '../../support/failover-cluster.js';
import { fetchWith, tokenIn } from '../../support/http-token.js';
import {
  assertPromtoolAccepts,
  deployFolder,
  isInstalled,
  TestPrometheus,
} from '../../support/prometheus.js';
import { untilFinished } from '../../support/requests.js';
import { skipLoudly } from '../../support/skip.js';

const names = ['n1', 'n2', 'n3'];

describe('monitoring a cluster of three nodes', { concurrency: false }, () => {
  const addresses = new Map<string, string>();
  let three: FailoverCluster;
  let token = '';
  let prometheus: TestPrometheus | null = null;

  before(async () => {
    for (const name of names) addresses.set(name, `127.0.0.1:${await freePort('127.0.0.1')}`);
    three = await FailoverCluster.create({
      nodes: 3,
      syncNames: 'ANY 1 (n1, n2, n3)',
      settings: {
        ...requiringToken,
        archive_mode: 'on',
        archive_command: 'true',
        'pg_keeper.backup_status_file': '../last-backup',
        'pg_keeper.cluster_name': 'shop',
        'pg_keeper.role_command': 'echo %v >> %d/../roles',
        'pg_keeper.event_mode': 'warnings',
        'pg_keeper.event_command': 'echo %v "$PGKEEPER_SENTENCE" >> %d/../events',
      },
      settingsOf: Object.fromEntries(
        [...addresses].map(([name, at]) => [name, { 'pg_keeper.http_listen': at }]),
      ),
    });
    await three.untilAllVote('n1');
    token = await tokenIn(three.node('n1').server.dataDirectory);
    for (const address of addresses.values())
      await until(
        'the token is accepted',
        async () => (await fetchWith(token, `http://${address}/config`)).ok,
      );
    if (isInstalled('prometheus') && isInstalled('promtool'))
      prometheus = await TestPrometheus.start([...addresses.values()], token);
  });

  after(async () => {
    await prometheus?.remove();
    await three.remove();
  });

  const step = stepsOn(() => three);

  function linesOf({ server }: TestNode, file: 'roles' | 'events'): readonly string[] {
    const path = join(server.dataDirectory, '..', file);
    return existsSync(path) ? readFileSync(path, 'utf8').split('\n').slice(0, -1) : [];
  }

  /** The nodes that ran event_command for a matching event, once for each call. */
  function reportersOf(event: RegExp): readonly string[] {
    return three.cluster.nodes.flatMap((node) =>
      linesOf(node, 'events').flatMap((line) => (event.test(line) ? [node.name] : [])),
    );
  }

  async function untilRole(node: TestNode, role: string): Promise<void> {
    await until(`${node.name} announces ${role}`, () => linesOf(node, 'roles').at(-1) === role);
  }

  async function scrape({ name }: TestNode): Promise<string> {
    const response = await fetchWith(token, `http://${addresses.get(name)}/metrics`);
    assert.equal(response.status, 200);
    return response.text();
  }

  async function metricOf(node: TestNode, name: string, label = ''): Promise<number> {
    const lines = (await scrape(node)).split('\n');
    const line = lines.find((one) => one.startsWith(`pgkeeper_${name}{`) && one.includes(label));
    return Number(line?.split(' ').at(-1));
  }

  const won = (node: TestNode, kind: string) => metricOf(node, 'elections_won_total', `kind="${kind}"`);

  step('each worker announces its role, and a restarted worker of the master says only master', async () => {
    const master = three.node('n1');
    await untilRole(master, 'master');
    for (const name of ['n2', 'n3']) assert.equal(linesOf(three.node(name), 'roles').at(-1), 'standby');
    const known = linesOf(master, 'roles').length;
    await master.worker.stop();
    master.worker.start();
    await until('the new worker announces a role', () => linesOf(master, 'roles').length > known);
    assert.deepEqual(linesOf(master, 'roles').slice(known), ['master']);
    await until('the re-election is counted', async () => (await won(master, 're-election')) === 1);
    assert.equal(await won(master, 'failover'), 0);
    await three.untilAllVote('n1');
  });

  step('a lost standby gives one call of event_command, and its worker still answers a scrape', async () => {
    const standby = three.node('n3');
    await three.untilStreamingBySlot();
    const known = reportersOf(/^node-lost n3 /).length;
    const since = Date.now();
    await standby.server.stop();
    for (const name of ['n1', 'n2']) await three.node(name).worker.untilDecision('node-lost', since);
    await until(
      'the worker reports its server down',
      async () => (await metricOf(standby, 'server_up')) === 0,
    );
    if (!standby.server.isRunning()) await standby.server.start();
    await three.untilAllVote('n1');
    assert.deepEqual(reportersOf(/^node-lost n3 does not answer/).slice(known), ['n1']);
  });

  async function untilMetric(node: TestNode, name: string, value: number): Promise<void> {
    await until(`${name} is ${value}`, async () => (await metricOf(node, name)) === value, 30_000, 250);
  }

  step('an archive command that fails, is empty or is not found is a metric', async () => {
    const master = three.node('n1');
    const { server } = master;
    const archiveWith = async (command: string): Promise<void> => {
      await server.changeSettings({ archive_command: command });
      await server.query(`select pg_create_restore_point('test'), pg_switch_wal()`);
    };
    await untilMetric(master, 'archiving', 1);
    await untilMetric(three.node('n2'), 'archiving', 0);
    for (const command of ['false', '']) {
      await archiveWith(command);
      await untilMetric(master, 'archive_failing', 1);
      await archiveWith('true');
      await untilMetric(master, 'archive_failing', 0);
    }
    // PostgreSQL counts no failure for this command. The next lines make it look ten minutes old.
    await archiveWith('no-such-program');
    await until('the archiver has tried it', () => /exit code 127/.test(server.log()));
    await server.query(`select pg_stat_reset_shared('archiver')`);
    const folder = join(server.dataDirectory, 'pg_wal/archive_status');
    const earlier = new Date(Date.now() - 600_000);
    for (const name of readdirSync(folder)) utimesSync(join(folder, name), earlier, earlier);
    await untilMetric(master, 'archive_failing', 1);
    await until('the delay is shown', async () => (await metricOf(master, 'archive_delay_seconds')) >= 599);
    const { code, out } = await pgkeeper(['check', '--json', '-d', server.conninfo()]);
    assert.match(out, /has archived nothing for over a minute/);
    assert.match(out, /pgkeeper set archive_timeout=4min/);
    assert.equal(code, 0, out);
    await archiveWith('true');
    await untilMetric(master, 'archive_failing', 0);
  });

  step('the last backup is a metric, and a missing or malformed file counts as none', async () => {
    const node = three.node('n2');
    await untilMetric(node, 'last_backup_time_seconds', 0);
    for (const [text, time] of [
      ['1700000000 3600\n', 1_700_000_000],
      ['1700000000000 3600\n', 0],
      ['1700000001 86400', 1_700_000_001],
    ] as const) {
      writeFileSync(join(node.server.dataDirectory, '../last-backup'), text);
      await untilMetric(node, 'last_backup_time_seconds', time);
    }
    await untilMetric(node, 'backup_interval_seconds', 86_400);
  });

  step('Prometheus scrapes every node, and sees a failover', async (context) => {
    const scraper = prometheus;
    if (scraper === null) return skipLoudly(context, 'prometheus or promtool is not installed');
    const untilValue = (expression: string, value: number) =>
      until(
        `${expression} is ${value}`,
        async () => (await scraper.query(expression))[0]?.value === value,
        30_000,
        250,
      );
    await untilValue('sum(up{job="pgkeeper"})', 3);
    await untilValue('sum(pgkeeper_server_query_ok)', 3);
    await untilValue('pgkeeper_votes_held{cluster_name="shop", node_name="n1"}', 3);
    await untilValue('count(pgkeeper_standby_replay_lag_bytes{node_name="n1"})', 2);
    await untilValue('sum(patroni_replica{scope="shop"})', 2);
    const next = await three.crash(three.node('n1'));
    await untilValue(`pgkeeper_is_master{node_name="${next.name}"}`, 1);
    await untilValue(`patroni_primary{name="${next.name}"}`, 1);
    await untilValue('sum(pgkeeper_elections_won_total{kind="failover"})', 1);
    await untilValue('count(pgkeeper_takeover_duration_seconds_sum{kind="failover"} > 0)', 1);
    await untilValue('count(ALERTS{alertname="PgkeeperFailedOver", alertstate="firing"})', 1);
    await untilRole(next, 'master');
    assert.deepEqual(linesOf(next, 'roles').slice(-2), ['standby', 'master']);
    await untilRole(three.node('n1'), 'standby');
    // The rejoin stops n1 once more, which is another event.
    assert.equal(reportersOf(/^node-lost n1 does not answer \((?!planned-stop)/).length, 1);
    await three.untilAllVote(next.name);
    for (const node of three.cluster.nodes) assertPromtoolAccepts(['check', 'metrics'], await scrape(node));
  });

  step('every query of the Grafana dashboard returns data', async (context) => {
    const scraper = prometheus;
    if (scraper === null) return skipLoudly(context, 'prometheus or promtool is not installed');
    const { panels } = JSON.parse(readFileSync(join(deployFolder, 'grafana/pgkeeper.json'), 'utf8')) as {
      panels: { targets: { expr: string }[] }[];
    };
    assert.ok(panels.length > 0);
    for (const { expr } of panels.flatMap(({ targets }) => targets)) {
      const query = expr.replaceAll('$cluster', 'shop').replaceAll(/\$__(range|rate_interval)/g, '5m');
      const hasData = async () => (await scraper.query(query)).some(({ value }) => Number.isFinite(value));
      await until(`${query} returns data`, hasData, 30_000, 250);
    }
  });

  step('a switchover is counted as one, and the old master gives up its role', async () => {
    const old = await three.master();
    const target = three.cluster.nodes.find(({ name }) => name !== old.name && name !== 'n1') as TestNode;
    await three.untilStreamingBySlot();
    const known = linesOf(old, 'roles').length;
    const [row] = await old.server.query<{ id: string }>('select pgkeeper.switchover($1) as id', [
      target.name,
    ]);
    await untilRole(target, 'master');
    await untilFinished(target, Number(row?.id));
    await untilRole(old, 'standby');
    assert.deepEqual(linesOf(old, 'roles').slice(known), ['fenced', 'standby']);
    assert.deepEqual([await won(target, 'switchover'), await won(target, 'failover')], [1, 0]);
    await three.untilAllVote(target.name);
  });

  step('log_format follows a reload', async () => {
    const { server, worker } = await three.master();
    await server.changeSettings({ 'pg_keeper.log_format': 'text' });
    worker.signal('SIGHUP');
    const line = /^\d{4}-\d\d-\d\dT[\d:.]+Z INFO {2}n\d: settings changed$/m;
    await until('the worker logs text', () => line.test(worker.log()));
  });

  step('a master whose lease runs out announces fenced, and reports without a master', async () => {
    const master = await three.master();
    const others = three.cluster.nodes.filter((node) => node !== master);
    for (const { worker, server } of others) {
      worker.freeze();
      server.freeze();
    }
    try {
      await untilRole(master, 'fenced');
      await until('the lapse is reported', () => reportersOf(/^lease-lapsed /).includes(master.name));
      assert.equal(await metricOf(master, 'is_master'), 0);
    } finally {
      for (const { server } of others) server.thaw();
    }
  });
});
