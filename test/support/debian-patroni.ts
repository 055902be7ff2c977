/** Debian's Patroni and etcd on hosts with systemd, set up as its README says, and the HAProxy that its users have. */
import assert from 'node:assert/strict';
import pg from 'pg';
import { until } from '../../src/testbed/until.js';
import { network, type SystemdHost } from './systemd-hosts.js';

export const patroniFile = '/etc/patroni/15-main.yml';
export const patronictl = `patronictl -c ${patroniFile}`;
export const proxyPort = 5000;

interface Member {
  readonly name: string;
  readonly role: string;
  readonly state: string;
}

/** `additions` has more YAML for the end of each host's file, where the section postgresql is. */
export async function installPatroni(hosts: readonly SystemdHost[], additions: readonly string[]) {
  const peers = hosts.map(({ name, host }) => `${name}=http://${host}:2380`).join(',');
  const install = (host: SystemdHost, i: number) =>
    host.run(`set -e
      pg_dropcluster --stop 15 main
      printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
      apt-get -qy -o Dpkg::Options::=--force-unsafe-io install /srv/patroni/*.deb >/dev/null; rm /usr/sbin/policy-rc.d
      cat > /etc/default/etcd <<END
ETCD_NAME=${host.name}
ETCD_LISTEN_PEER_URLS=http://${host.host}:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://${host.host}:2380
ETCD_LISTEN_CLIENT_URLS=http://${host.host}:2379
ETCD_ADVERTISE_CLIENT_URLS=http://${host.host}:2379
ETCD_INITIAL_CLUSTER=${peers}
END
      systemctl --no-block start etcd
      printf 'etcd3:\\n  hosts: ${hosts.map((one) => `${one.host}:2379`).join(',')}\\n' > /etc/patroni/dcs.yml
      pg_createconfig_patroni --hostip=${host.host} --network=${network}.0/24 --port=5432 15 main
      sed -i -e 's/^#    synchronous_mode: false/    synchronous_mode: true\\n    synchronous_mode_strict: true\\n    slots: {barman: {type: physical}}/' \\
        -e 's|^      - local   replication.*|&\\n      - host all postgres ${network}.0/24 trust|' ${patroniFile}
      cat >> ${patroniFile} <<END
${additions[i]}
END`);
  await Promise.all(hosts.map(install));
  const [first, ...others] = hosts as [SystemdHost, ...SystemdHost[]];
  await first.run('systemctl start etcd && systemctl enable --now patroni@15-main');
  await untilMembers(first, 'leader');
  await Promise.all(others.map((host) => host.run('systemctl enable --now patroni@15-main')));
}

/** Waits until the running members have these roles, in the order of their names. */
export async function untilMembers(asked: SystemdHost, roles: string) {
  const have = async () => {
    const answer = await fetch(`http://${asked.host}:8008/cluster`, { signal: AbortSignal.timeout(3000) });
    const { members } = (await answer.json()) as { members: readonly Member[] };
    assert.equal(members.map(({ role, state }) => (state === 'running' ? role : state)).join(' '), roles);
    return true;
  };
  await until(`Patroni's members are: ${roles}`, have, 120_000, 250);
}

/** The configuration from Patroni's repository, in our own words. */
export async function startProxy(on: SystemdHost, hosts: readonly SystemdHost[]) {
  await on.run(`cat > /etc/haproxy/haproxy.cfg <<END
defaults
  mode tcp
  timeout connect 4s
  timeout client 30m
  timeout server 30m
  timeout check 5s
listen master
  bind *:${proxyPort}
  option httpchk
  http-check expect status 200
  default-server inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
${hosts.map(({ name, host }) => `  server ${name} ${host}:5432 check port 8008`).join('\n')}
END
    systemctl restart haproxy`);
}

/** One session that never reconnects, so its first error ends it. */
export async function openSession(proxy: SystemdHost) {
  const connect = async () => {
    const client = new pg.Client({
      host: proxy.host,
      port: proxyPort,
      user: 'postgres',
      connectionTimeoutMillis: 2000,
    });
    client.on('error', () => undefined);
    await client.connect();
    await client.query('create table if not exists proxied (id serial)').catch(async (error) => {
      await client.end();
      throw error;
    });
    return client;
  };
  const client = await until('HAProxy leads to the master', connect, 30_000, 500);
  const seen = { rows: [] as number[], errors: [] as string[], longestMs: 0 };
  let isEnding = false;
  const writes = (async () => {
    while (!isEnding) {
      const since = performance.now();
      seen.rows.push((await client.query('insert into proxied default values returning id')).rows[0].id);
      seen.longestMs = Math.max(seen.longestMs, Math.round(performance.now() - since));
      await new Promise((done) => setTimeout(done, 20));
    }
  })().catch((error) => seen.errors.push(String(error)));
  return async () => {
    isEnding = true;
    await writes;
    await client.end();
    return seen;
  };
}

/** Polls a role check. The result says for how long at most it has not answered 200, in ms. */
export function watchRoleCheck({ host }: SystemdHost, path: string) {
  let [lastYes, longestMs] = [performance.now(), 0];
  const timer = setInterval(async () => {
    const answer = await fetch(`http://${host}:8008${path}`, { signal: AbortSignal.timeout(3000) }).catch(
      () => null,
    );
    await answer?.body?.cancel().catch(() => undefined);
    if (answer?.status !== 200) return;
    longestMs = Math.max(longestMs, performance.now() - lastYes);
    lastYes = performance.now();
  }, 200).unref();
  return () => {
    clearInterval(timer);
    return Math.round(Math.max(longestMs, performance.now() - lastYes));
  };
}
