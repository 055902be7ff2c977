/** The decisions of `proxy-config --install`, and what `uninstall` says of its files. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { hasListedChecksum } from '../../../src/process/package-defaults.js';
import {
  folderInDropIn,
  haproxyService,
  poolService,
  proxyDropIn,
} from '../../../src/process/systemd/proxy-units.js';
import { splitWords } from '../../../src/process/systemd/unit-definitions.js';
import { planFiles } from '../../../src/proxy/config/files.js';
import type { Inspection } from '../../../src/proxy/config/inspect.js';
import { chooseBind } from '../../../src/proxy/config/install/own-address.js';
import { parseUnit, readsOnly } from '../../../src/proxy/config/install/units.js';
import { requestOf } from '../../../src/proxy/config/options.js';
import type { Saved } from '../../../src/proxy/config/saved-options.js';
import { formatUserlist } from '../../../src/proxy/files/pgbouncer-ini.js';
import { entryHostFor, sessionLimitIn } from '../../../src/proxy/files/pool-limits.js';
import { hasLoaded, iniSettings, settingsNeedingRestart } from '../../../src/proxy/files/pool-reload.js';
import { programLeftovers } from '../../../src/setup/uninstall/installed-programs.js';

const fresh: Saved = { options: {}, hashes: {}, formerHashes: [], installation: null };
const installed = (followsNode: boolean): Saved => ({
  ...fresh,
  options: { bind: '10.0.0.9' },
  installation: { followsNode, pools: [], loaded: {} },
});

test("the address is the node's, also after that has changed, unless the operator chose one", () => {
  assert.equal(chooseBind(undefined, fresh, '10.0.0.1'), '10.0.0.1');
  assert.equal(chooseBind(undefined, installed(true), '10.0.0.1'), '10.0.0.1');
  assert.equal(chooseBind(undefined, installed(false), '10.0.0.1'), '10.0.0.9');
  assert.equal(chooseBind('*', installed(true), null), '*');
  assert.throws(
    () => chooseBind(undefined, fresh, null),
    /no node is registered with an address of this host/,
  );
});

test('the first pool of --install leaves room for one on each node', () => {
  const ports = { writePort: '5000', readPort: '5001', poolPort: '6432' };
  const request = requestOf({
    ...ports,
    out: '/nonexistent',
    bind: '10.0.0.1',
    pooler: true,
    checkInterval: '100ms',
    timeout: '1s',
  });
  const capWith = (
    saved: Saved,
    pools: readonly number[],
    poolLines: readonly string[] = [],
  ): number | null => {
    const found = {
      nodes: [1, 2, 3].map((n) => ({
        name: `n${n}`,
        server: { host: `10.0.0.${n}`, port: 5432 },
        listener: { host: `10.0.0.${n}`, port: 8008, hasTls: false },
      })),
      failoverMs: 5000,
      facts: { rules: [], database: 'postgres', hasTls: false },
      capacity: { maxConnections: 100, available: 83, databases: ['postgres', 'shop'] },
      consoles: pools.map((n) => `host=10.0.0.${n} port=6432 user=pgkeeper_pool`).join('; '),
      poolHost: '10.0.0.1',
    } as unknown as Inspection;
    const { contents } = planFiles({ ...request, poolLines }, found, saved, null);
    const ini = contents.get('pgbouncer.ini') ?? '';
    const sessions = sessionLimitIn(iniSettings(ini));
    const entry = /^\* = host=(127\.\S+) port=(\d+)/m.exec(ini)?.slice(1).join(':');
    assert.ok(contents.get('haproxy.cfg')?.includes(`bind ${entry} maxconn ${sessions} `));
    return sessions;
  };
  assert.deepEqual(
    [[], [1, 2, 3], [2, 3, 4]].map((pools) => capWith(installed(true), pools)),
    [23, 23, 17],
  );
  assert.equal(capWith(fresh, []), 23);
  assert.equal(capWith(fresh, [], ['default_pool_size = 40\n']), 42);
  assert.equal(capWith(fresh, [], ['max_db_connections = 12\n']), 23);
  assert.notEqual(entryHostFor('10.0.0.1'), entryHostFor('10.0.0.2'));
});

test('a unit is read from systemctl show, and refused if it is missing, masked or changed', () => {
  const shown = (changes: Readonly<Record<string, string>> = {}): string =>
    Object.entries({
      LoadState: 'loaded',
      ActiveState: 'active',
      UnitFileState: 'enabled',
      MainPID: '77',
      ExecStart:
        '{ path=/usr/sbin/pgbouncer ; argv[]=/usr/sbin/pgbouncer /etc/pgbouncer/pgbouncer.ini ; pid=77 }',
      User: 'postgres',
      Type: 'notify',
      Restart: 'no',
      LimitNOFILESoft: '1024',
      ...changes,
    })
      .map((entry) => entry.join('='))
      .join('\n');
  assert.deepEqual(parseUnit(poolService, shown()), {
    service: poolService,
    program: '/usr/sbin/pgbouncer',
    pid: 77,
    isEnabled: true,
    restartsAfterCrash: false,
    isStale: false,
    user: 'postgres',
    pidFile: null,
    openFileLimit: 1024,
  });
  assert.equal(parseUnit(poolService, shown({ ActiveState: 'activating' })).pid, null);
  assert.equal(parseUnit(poolService, shown({ UnitFileState: 'enabled-runtime' })).isEnabled, false);
  assert.equal(
    parseUnit(poolService, shown({ Type: 'forking', PIDFile: '/run/p.pid' })).pidFile,
    '/run/p.pid',
  );
  for (const [text, message] of [
    ['', /systemd does not run/],
    ['System has not been booted with systemd as init system (PID 1).', /systemd does not run/],
    [shown({ LoadState: 'not-found' }), /PgBouncer is not installed/],
    [shown({ UnitFileState: 'generated' }), /PgBouncer is not installed/],
    [shown({ LoadState: 'masked' }), /is masked/],
    [shown({ ExecStart: '{ path=/bin/sh ; argv[]=/bin/sh -c x }' }), /does not start pgbouncer/],
  ] as const)
    assert.throws(() => parseUnit(poolService, text), message);
});

test('a default file is known by the checksum of dpkg, ucf or rpm for that path', () => {
  const [path, content] = ['/etc/haproxy/haproxy.cfg', Buffer.from('global\n')];
  const [md5, sha256] = ['md5', 'sha256'].map((name) => createHash(name).update(content).digest('hex'));
  for (const listing of [`\n ${path} ${md5}\n`, `${md5}  ${path}\n`, `${sha256} ${path}\n`]) {
    assert.equal(hasListedChecksum(listing, path, content), true);
    assert.equal(hasListedChecksum(listing, path, Buffer.from('global\n# mine\n')), false);
    assert.equal(hasListedChecksum(listing, '/etc/haproxy/haproxy', content), false);
  }
});

test('a pool restarts only for a setting that a reload ignores', () => {
  const shown = [
    { key: 'listen_port', value: '6432', default: '6432', changeable: 'no' },
    { key: 'listen_backlog', value: '128', default: '128', changeable: 'no' },
    { key: 'unix_socket_mode', value: '511', default: '0777', changeable: 'no' },
    { key: 'user', value: '', default: null, changeable: 'no' },
    { key: 'max_db_connections', value: '12', default: '0', changeable: 'yes' },
  ];
  const ini = (lines: string): string =>
    `[databases]\nuser = host=a\n[pgbouncer]\nmax_db_connections = 9\n${lines}`;
  assert.deepEqual(settingsNeedingRestart(shown, ini('')), []);
  assert.deepEqual(settingsNeedingRestart(shown, ini('listen_backlog = 512\n')), ['listen_backlog']);
  const raised = shown.map((row) => (row.key === 'listen_backlog' ? { ...row, value: '512' } : row));
  assert.deepEqual(settingsNeedingRestart(raised, ini('')), ['listen_backlog']);
  assert.equal(hasLoaded(shown, ini('')), false);
  assert.equal(hasLoaded(shown, ini('max_db_connections = 12\n')), true);
  assert.equal(hasLoaded([], ini('')), false);
});

test('each drop-in restarts without a limit, waits for the network, and remembers the directory', () => {
  for (const service of [haproxyService, poolService]) {
    const text = proxyDropIn(service, '/srv/a "b\\');
    assert.match(
      text,
      /\[Unit].*\nWants=network-online.target\nAfter=network-online.target.*\nStartLimitIntervalSec=0\n\n\[Service]\nRestart=always\n/s,
    );
    assert.equal(folderInDropIn(text), '/srv/a "b\\');
  }
  assert.equal(folderInDropIn('[Service]\n'), null);
});

test("PgBouncer's unit starts only with a password in userlist.txt", (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper "a" $b %c-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const line = /^ExecStartPre=(.*)$/m.exec(proxyDropIn(poolService, folder))?.[1] ?? '';
  const [program = '', ...args] = splitWords(line).map((word) => word.replace(/([$%])\1/g, '$1'));
  assert.match(spawnSync(program, args, { encoding: 'utf8' }).stderr, /userlist.txt lacks the password/);
  const whole = formatUserlist('secret');
  for (const [text, status] of [
    ['', 1],
    [whole.slice(0, -3), 1],
    [formatUserlist(''), 1],
    [whole, 0],
  ] as const) {
    writeFileSync(join(folder, 'userlist.txt'), text);
    assert.equal(spawnSync(program, args).status, status, text);
  }
});

test('uninstall names the files that pgkeeper has written, and no others', () => {
  const leftoversOf = (files: Readonly<Record<string, string>>): string =>
    programLeftovers((path) => files[path] ?? '').join('\n');
  assert.equal(
    leftoversOf({ [haproxyService.configFile]: 'global\n', '/etc/pgbackrest.conf': '[global]\n' }),
    '',
  );
  assert.match(
    leftoversOf({ '/etc/pgbackrest/pgbackrest.conf': '# Written by pgkeeper backup setup\n' }),
    /run: rm \/etc\/pgbackrest\/pgbackrest.conf$/,
  );
  const text = leftoversOf({
    [haproxyService.dropIn]: proxyDropIn(haproxyService, '/srv/proxy'),
    [poolService.configFile]:
      '; Written by pgkeeper proxy-config.\nlisten_addr = 10.0.0.1\nlisten_port = 6432\n',
    '/srv/proxy/proxy-config.json': '{}',
  });
  assert.ok(
    text.includes(`--now pgbouncer haproxy && rm ${poolService.configFile} ${haproxyService.dropIn} &&`),
    text,
  );
  assert.match(text, /--remove-pool 10.0.0.1:6432$.*^\/srv\/proxy has the options/ms);
});

test('an HAProxy that also reads the sites of the user is left alone', (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-sites-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const readsOurs = (...more: readonly string[]) => readsOnly('/h.cfg', ['haproxy', '-f', '/h.cfg', ...more]);
  assert.deepEqual([readsOurs(), readsOurs('-f', folder)], [true, true]);
  writeFileSync(join(folder, 'shop.cfg'), '');
  assert.deepEqual([readsOurs('-f', folder), readsOurs('-f', join(folder, 'shop.cfg'))], [false, false]);
  assert.equal(readsOnly('/h.cfg', ['haproxy']), false);
});
