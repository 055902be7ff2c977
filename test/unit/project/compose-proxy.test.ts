/** The script that Compose runs as the service `db`, without HAProxy and without nodes. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { packageFolder } from '../../support/extension-files.js';

/** `haproxy` is the shell script that stands in for HAProxy. */
function runProxy(t: TestContext, haproxy: string) {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-proxy-'));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'haproxy'), `#!/bin/sh\n${haproxy}\n`, { mode: 0o755 });
  const env = { PATH: `${folder}:${process.env['PATH']}`, TMPDIR: folder, ADDRESSES: 'addresses' };
  const result = spawnSync('bash', [join(packageFolder, 'deploy/container/proxy')], {
    env,
    encoding: 'utf8',
  });
  assert.equal(result.status, 0, result.stderr);
  return result;
}

test('the addresses are in the log before HAProxy starts, and so before the health check passes', (t) => {
  assert.equal(runProxy(t, 'echo started').stdout, 'addresses\nstarted\naddresses\n');
});

test('after the start, the log has the states of the nodes, except those that route nothing', (t) => {
  const shown = [
    '[WARNING]  (6) : Server primary/n1 is DOWN, reason: Layer4 timeout',
    "[ALERT]    (6) : config : backend 'stepped-down-n2' has an error",
  ];
  const hidden = [
    '[WARNING]  (6) : Server stepped-down-n2/n2 is UP, reason: Layer7 check passed',
    "[ALERT]    (6) : backend 'stepped-down-n2' has no server available!",
  ];
  const { stderr } = runProxy(
    t,
    `until [ -e "$TMPDIR"/*/started ]; do sleep 0.1; done\ncat >&2 <<'END'\n${[...hidden, ...shown].join('\n')}\nEND`,
  );
  assert.deepEqual(stderr.trimEnd().split('\n'), shown);
});
