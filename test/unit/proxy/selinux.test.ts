/** The check of SELinux, on a folder in the place of the kernel's, and with a script in the place of matchpathcon. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { refuseConfinedHaproxy } from '../../../src/proxy/config/install/selinux.js';
import { manualBlock } from '../../support/manual.js';

test("an enforcing host is refused with the manual's commands, until it has the boolean and the label", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgkeeper-selinux-'));
  t.after(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, 'booleans'));
  process.env['PATH'] = `${folder}:${process.env['PATH']}`;
  const commandsFor = (enforce: string, boolean: string, label: string, isManaged = true) => {
    writeFileSync(join(folder, 'enforce'), enforce);
    writeFileSync(join(folder, 'booleans/haproxy_connect_any'), boolean);
    writeFileSync(join(folder, 'matchpathcon'), `#!/bin/sh\necho system_u:object_r:${label}:s0\n`, {
      mode: 0o755,
    });
    return refuseConfinedHaproxy(isManaged, folder).then(
      () => [],
      ({ hints }) => hints.slice(1),
    );
  };
  assert.deepEqual(
    await commandsFor('1', '0 0', 'var_lib_t'),
    manualBlock('install-red-hat.md', 'setsebool').split('\n').slice(-3),
  );
  assert.deepEqual(await commandsFor('1', '1 1', 'haproxy_var_lib_t'), []);
  assert.deepEqual(await commandsFor('1', '1 1', 'var_lib_t', false), []);
  assert.deepEqual(await commandsFor('0', '0 0', 'var_lib_t'), []);
});
