/** A cluster from `init` and `join` with a pool, an archive and a pager, whose findings last after seconds. */

import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readFileOrEmpty } from '../../src/process/read-file-or-empty.js';
import { freePort } from '../../src/testbed/free-port.js';
import { until } from '../../src/testbed/until.js';
import { shortUpkeep } from './command-line.js';
import { ConfiguredProxy } from './configured-proxy.js';
import { fetchWith, tokenIn } from './http-token.js';
import { LoopbackCluster, succeeds } from './loopback-cluster.js';
import { assertPromtoolAccepts, deployFolder } from './prometheus.js';
import type { SetupHost } from './setup-host.js';

export interface Page {
  readonly node: string;
  readonly event: string;
  readonly findings: readonly string[];
  readonly text: string;
}

const periods = 'finding-delay=6000,pools=4000';
/** Other tests may overload this machine, and rightly cause that finding. */
const ofMachine = 'overloaded';

export class PagedCluster extends LoopbackCluster {
  /** While the file of a node's name is here, its event_command fails. */
  readonly pagerFolder = join(this.folder, 'pager');
  readonly archiveCommand = `test ! -e ${this.folder}/no-archive`;
  readonly #ports = new Map<SetupHost, number>();
  #proxy: ConfiguredProxy | null = null;

  get proxy(): ConfiguredProxy {
    return this.#proxy ?? assert.fail('the cluster has no proxy yet');
  }

  httpPortOf(host: SetupHost): number {
    return this.#ports.get(host) ?? assert.fail(`${host.name} has no port yet`);
  }

  /** `morePeriods` shortens further jobs. */
  async create(settings: readonly string[] = [], morePeriods = ''): Promise<void> {
    mkdirSync(this.pagerFolder);
    chmodSync(this.pagerFolder, 0o777);
    for (const host of this.hosts) {
      this.#ports.set(host, await freePort('127.0.0.1'));
      const listen = `pg_keeper.http_listen=127.0.0.1:${this.httpPortOf(host)}`;
      const first = ['archive_mode=on', `archive_command=${this.archiveCommand}`, ...settings, listen];
      await succeeds(
        host === this.n1
          ? this.init(...first.flatMap((one) => ['--set', one]))
          : this.join(host, '--set', listen),
      );
      host.workerEnvironment = {
        PGKEEPER_TEST_PERIODS: `${shortUpkeep.PGKEEPER_TEST_PERIODS},${periods},${morePeriods}`,
      };
      host.startWorker();
    }
    await this.untilWhole();
    await this.n1.query(`create role admin superuser login password 'admin'`);
    const rules = join(this.folder, 'rules.conf');
    writeFileSync(rules, 'host all admin,app 127.0.0.1/32 scram-sha-256\n');
    await succeeds(this.run(this.n1, 'hba', '--file', rules));
    const superuser = `${this.conninfoOf(this.n1)} user=admin password=admin`;
    this.#proxy = await ConfiguredProxy.create();
    await this.proxy.configure(superuser, '--apply');
    await Promise.all([this.proxy.startHaproxy('haproxy-13'), this.proxy.startPool()]);
    await this.proxy.configure(superuser, '--apply');
    await this.untilHealthy();
    const line = `echo "$PGKEEPER_NODE|$PGKEEPER_EVENT|$PGKEEPER_FINDING|$PGKEEPER_SENTENCE" | tr '\\n' ' '; echo`;
    const command = `cd ${this.pagerFolder} && test ! -e "$PGKEEPER_NODE" && echo "$(${line})" >> "$PGKEEPER_NODE.pages"`;
    await succeeds(this.run(this.n1, 'set', `pg_keeper.event_command=${command}`));
  }

  /** Returns the pages of all nodes since the last call. */
  takePages(): readonly Page[] {
    return this.hosts.flatMap(({ name }) => {
      const lines = readFileOrEmpty(join(this.pagerFolder, `${name}.pages`))
        .split('\n')
        .slice(0, -1);
      const fresh = lines.slice(this.#taken.get(name) ?? 0);
      this.#taken.set(name, lines.length);
      return fresh.flatMap((one) => {
        const [node = '', event = '', findings = '', text = ''] = one.split('|');
        return findings === ofMachine ? [] : { node, event, findings: findings.split(' '), text };
      });
    });
  }

  readonly #taken = new Map<string, number>();

  /** Collects pages until one matches. Returns all that came meanwhile. */
  async untilPage(what: string, matches: (page: Page) => boolean): Promise<readonly Page[]> {
    const pages: Page[] = [];
    const find = () => {
      pages.push(...this.takePages());
      return pages.some(matches) || assert.fail(JSON.stringify(pages));
    };
    await until(`the pager has ${what}`, find, 120_000, 200);
    return pages;
  }

  async metricsOf(host: SetupHost): Promise<string> {
    const url = `http://127.0.0.1:${this.httpPortOf(host)}/metrics`;
    const response = await fetchWith(await tokenIn(host.data), url);
    assert.equal(response.status, 200);
    return response.text();
  }

  /** Waits until no worker has a finding, not even one that is ending. */
  async untilHealthy(): Promise<void> {
    const find = async () => {
      for (const host of this.hosts) {
        const metrics = await this.metricsOf(host);
        assert.doesNotMatch(metrics, new RegExp(`^pgkeeper_finding\\b(?!.*${ofMachine})`, 'm'));
        assert.match(metrics, /^pgkeeper_can_fail_over.* 1$/m);
      }
      return true;
    };
    await until('no finding is left', find, 120_000, 500);
  }

  /** Gives promtool these scrapes and the shipped rules. An alert must fire for that finding. */
  assertAlertFires(metrics: string, code: string): void {
    const series = [...metrics.matchAll(/^(pgkeeper_(?:finding|diagnosis_ok|can_fail_over)\{.*\}) (\d+)$/gm)];
    const selector = code === 'failover' ? 'alertname="PgkeeperCannotFailOver"' : `code="${code}"`;
    const file = join(this.folder, 'rules.test.json');
    const check = {
      expr: `sgn(count(ALERTS{alertstate="firing", ${selector}}))`,
      eval_time: '1m',
      exp_samples: [{ labels: '{}', value: 1 }],
    };
    const input_series = series.map(([, name, value]) => ({ series: name, values: `${value}x2` }));
    const rule_files = [join(deployFolder, 'prometheus/pgkeeper-alerts.yml')];
    const tests = [{ interval: '1m', input_series, promql_expr_test: [check] }];
    writeFileSync(file, JSON.stringify({ rule_files, tests }));
    assertPromtoolAccepts(['test', 'rules', file]);
  }

  override async remove(): Promise<void> {
    this.#proxy?.remove();
    await super.remove();
  }
}
