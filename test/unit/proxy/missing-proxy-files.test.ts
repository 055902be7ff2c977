/** The files of `proxy-config --install` whose removal or replacement the workers report. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import {
  defaultProxyFolder as folder,
  haproxyService,
  poolService,
  proxyDropIn,
  proxyMark,
} from '../../../src/process/systemd/proxy-units.js';
import { proxyFileFindings } from '../../../src/proxy/checks/proxy-files.js';
import { formatSaved, readSaved } from '../../../src/proxy/config/saved-options.js';

const wants = '/etc/systemd/system/multi-user.target.wants';
const installation = { followsNode: true, pools: [], loaded: { haproxy: 'a', pgbouncer: 'b' } };
const installed = {
  [haproxyService.configFile]: `# ${proxyMark}\n`,
  [haproxyService.dropIn]: proxyDropIn(haproxyService, folder),
  [poolService.configFile]: `; ${proxyMark}\n[pgbouncer]\nauth_file = ${folder}/userlist.txt\nclient_tls_key_file = ${folder}/pool.key\n`,
  [poolService.dropIn]: proxyDropIn(poolService, folder),
  [`${folder}/userlist.txt`]: 'secret',
  [`${folder}/pool.key`]: 'secret',
  [`${folder}/proxy-config.json`]: formatSaved({ ...readSaved('/nonexistent'), installation }),
  [`${wants}/haproxy.service`]: '',
  [`${wants}/pgbouncer.service`]: '',
};
const reset = { [haproxyService.configFile]: 'global\n' };

const cases: readonly (readonly [string, RegExp, object, readonly RegExp[]])[] = [
  ['nothing is removed', /^$/, {}, []],
  ['both drop-ins are removed', /50-/, {}, [/^HAProxy.*50-pgkeeper.conf is gone/, /^PgBouncer.*50-/]],
  ['a configuration is removed', /pgbouncer\.ini/, {}, [/pgbouncer.ini is gone/]],
  ['a configuration is reset', /^$/, reset, [/haproxy.cfg is no longer the file of proxy-config/]],
  ['the folder is removed', /pgkeeper-proxy/, {}, [/userlist.txt is gone; .*pool.key is gone/]],
  ['a disabled service has lost its files', /pgbouncer/, {}, []],
  ['the advice for a file of your own was followed', /json|haproxy.service.d/, reset, []],
  ['proxy-config has never run', /pgkeeper/, reset, []],
];
for (const [name, removed, replaced, expected] of cases)
  test(name, (context) => {
    const root = mkdtempSync(join(tmpdir(), 'proxy-files-'));
    context.after(() => rmSync(root, { recursive: true }));
    for (const [path, text] of Object.entries({ ...installed, ...replaced })) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      if (!removed.test(path)) writeFileSync(join(root, path), text);
    }
    const found = proxyFileFindings('n1', root);
    assert.equal(found.length, expected.length, JSON.stringify(found));
    for (const [i, pattern] of expected.entries()) {
      assert.match(found[i]?.text ?? '', pattern);
      assert.match(found[i]?.fix ?? '', /proxy-config --pooler --install/);
    }
  });
