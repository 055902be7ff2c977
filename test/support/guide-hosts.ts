/** Types the examples of docs/guide.md on hosts with systemd. Only the subnet and the webhook are replaced. */

import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { shellWord } from '../../src/text/shell-word.js';
import { prepareEmptyHost } from './empty-hosts.js';
import { manualBlock } from './manual.js';
import { network, type SystemdHost } from './systemd-hosts.js';

export const adapt = (block: string) =>
  block.replaceAll('10.0.0.', `${network}.`).replaceAll('ALERT_URL', `http://${network}.254:8080/`);

export const example = (words: string) => adapt(manualBlock('guide.md', words));

export const poolLogin = {
  port: 6432,
  user: 'app',
  password: 'APP_PASSWORD',
  database: 'shop',
  ssl: { rejectUnauthorized: false },
};

/** The webhook. Call it once the hosts have booted. Returns the alerts, which keep arriving. */
export function startPager(alerts: string[] = []): string[] {
  createServer(async (request, response) => {
    alerts.push(await text(request));
    response.end();
  })
    .listen(8080, `${network}.254`)
    .unref();
  return alerts;
}

/** Runs a script on a terminal, and pastes the password if the script asks for one. It must succeed. */
export async function typeOn(host: SystemdHost, script: string, password = ''): Promise<string> {
  const output = await host.run(`cd; log=$(mktemp)
    isOver() { [ -e $log.status ]; }
    { until isOver || grep -qE 'Password for|Token of' $log; do sleep 0.1; done
      isOver || echo ${shellWord(password)}
      until isOver; do sleep 0.1; done
    } | { NO_COLOR=1 script -qefc ${shellWord(`set -e; stty cols 200\n${script}`)} /dev/null > $log; echo $? > $log.status; }
    cat $log; exit $(cat $log.status)`);
  return output.replaceAll('\r', '');
}

export const passwordIn = (output: string): string =>
  /^\s*(?:.*: +)?([\w-]{24,})$/m.exec(output)?.[1] ?? assert.fail(`no password in:\n${output}`);

/** The section "Install", and the application's role and table. Returns what pgkeeper has printed. */
export async function installByGuide(hosts: readonly SystemdHost[], exampleWith = example): Promise<string> {
  const [first, ...others] = hosts as [SystemdHost, ...SystemdHost[]];
  await Promise.all(hosts.map((host) => host.run(`set -e; cd\n${exampleWith('apt install')}`)));
  let output = await typeOn(first, exampleWith('pgkeeper init --restart'));
  const password = passwordIn(output);
  for (const host of others) output += await typeOn(host, exampleWith('pgkeeper join'), password);
  await first.run(`set -e; cd\n${exampleWith('CREATE ROLE')}`);
  await sqlThroughPools(first, 'CREATE TABLE orders AS SELECT 1 AS id');
  return output;
}

/** The manual's URI with all pools, for a client without `connect`. */
export const poolsUri = adapt(manualBlock('clients.md', 'load_balance_hosts'));

export const sqlThroughPools = (host: SystemdHost, sql: string) =>
  host.run(`PGPASSWORD=APP_PASSWORD psql '${poolsUri}' -c '${sql}'`);

/** The section "Connect your application", on an empty host. `output` is that of `init`. */
export async function connectByGuide(host: SystemdHost, output: string): Promise<string> {
  await prepareEmptyHost(host);
  const token = /^ {2}([\da-f]{48})$/m.exec(output)?.[1] ?? assert.fail(`no token in:\n${output}`);
  return typeOn(host, example('pgkeeper connect'), token);
}

/** Asks the running pool of that host. */
export async function verifiesServers(host: SystemdHost): Promise<boolean> {
  const password = `$(grep -o '"[^"]*"$' /etc/pgkeeper-proxy/userlist.txt | tr -d '"')`;
  const login = `host=${host.host} port=6432 user=pgkeeper_pool dbname=pgbouncer`;
  const shown = await host.run(`PGPASSWORD=${password} psql '${login}' -Atc 'show config'`);
  return /^server_tls_sslmode\|verify-ca\|/m.test(shown);
}
